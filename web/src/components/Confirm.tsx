import { Code, ConnectError } from "@connectrpc/connect";
import { Stack, TextInput } from "@mantine/core";
import { useEffect, useEffectEvent, useState, type JSX, type ReactNode } from "react";
import type { Review } from "../api/client";
import { useCall } from "../api/hooks";
import { Buttons, useClose } from "./Action";
import { Failure, Loading } from "./Page";
import { Reviewed } from "./Reviewed";

interface Props<T> {
  /** Returns a review without a confirmation, and makes the change with one. */
  call: (confirmation?: { digest: string; answers: string[] }) => Promise<T>;
  /** The label of the last button. */
  verb: string;
  /** The label of the button below the fields. */
  first?: string;
  danger?: boolean;
  /** Replaces the server's description of an operation. */
  intro?: string;
  /** Whether the YAML is shown without a click. */
  showsYaml?: boolean;
  done?: (answer: T) => void;
  /** The fields that are filled in before the review. */
  children?: ReactNode;
}

/** A long review is read from its start. */
function focus(input: HTMLInputElement | null): void {
  input?.focus({ preventScroll: true });
}

/** Shows what a change would do, asks the server's questions, and makes it. */
export function Confirm<T extends { review?: Review }>(props: Props<T>): JSX.Element {
  const { call, verb, first = "Review", danger, intro, showsYaml, done, children } = props;
  const [confirmed, setConfirmed] = useState<string[]>([]);
  const [review, setReview] = useState<Review>();
  const [answers, setAnswers] = useState<string[]>([]);
  const [{ busy, error, run, dismiss }, close] = [useCall(), useClose()];
  const send = (): void =>
    run(async () => {
      const answer = await call(review && { digest: review.digest, answers }).catch((thrown: unknown) => {
        // What was shown no longer holds.
        if (ConnectError.from(thrown).code === Code.Aborted) setReview(undefined);
        throw thrown;
      });
      setAnswers([]);
      setConfirmed([]);
      if (answer.review) return setReview(answer.review);
      close();
      done?.(answer);
    });
  const open = useEffectEvent(() => children ?? send());
  useEffect(() => void open(), []);
  const isConfirmed = review?.plan?.findings.every((text) => confirmed.includes(text)) ?? true;
  const isAnswered = review?.questions.every((_, at) => answers[at]?.trim()) && isConfirmed && !review.refusal;
  const back = (): void => run(() => Promise.resolve(setReview(undefined)));
  return (
    <form
      // An error is about the values that were sent.
      onChange={dismiss}
      onSubmit={(event) => {
        event.preventDefault();
        event.stopPropagation();
        if (!busy) send();
      }}
    >
      <Stack>
        {review ? (
          <Reviewed review={review} intro={intro} showsYaml={showsYaml} confirmed={confirmed} confirm={setConfirmed} />
        ) : (
          (children ?? (busy && <Loading />))
        )}
        {!review?.refusal &&
          review?.questions.map((question, at) => (
            <TextInput
              key={question}
              label={question}
              value={answers[at] ?? ""}
              autoComplete="off"
              autoCapitalize="off"
              spellCheck={false}
              ref={at === 0 ? focus : undefined}
              onChange={(event) =>
                setAnswers(review.questions.map((_, other) => (other === at ? event.target.value : (answers[other] ?? ""))))
              }
            />
          ))}
        <Failure error={error || (review?.owner ? undefined : review?.refusal)} />
        {review ? (
          <Buttons
            label={review.owner ? undefined : verb}
            busy={busy}
            danger={danger}
            disabled={!isAnswered}
            back={children ? back : undefined}
          />
        ) : (
          <Buttons label={children ? first : "Review again"} busy={busy} />
        )}
      </Stack>
    </form>
  );
}
