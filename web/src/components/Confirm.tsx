import { Code, ConnectError } from "@connectrpc/connect";
import { List, Stack, Text, TextInput } from "@mantine/core";
import { useEffect, useEffectEvent, useState, type JSX, type ReactNode } from "react";
import type { Review } from "../api/client";
import { useCall } from "../api/hooks";
import { count } from "../text";
import { Buttons, useClose } from "./Action";
import { Diff, Facts, Yaml } from "./Details";
import { Failure, Loading, Note } from "./Page";

const BATCHES_SHOWN = 100;

interface Props<T> {
  /** Returns a review without a confirmation, and makes the change with one. */
  call: (confirmation?: { digest: string; answers: string[] }) => Promise<T>;
  /** The label of the last button. */
  verb: string;
  /** The label of the button below the fields. */
  first?: string;
  danger?: boolean;
  done?: (answer: T) => void;
  /** The fields that are filled in before the review. */
  children?: ReactNode;
}

/** A long review is read from its start. */
function focus(input: HTMLInputElement | null): void {
  input?.focus({ preventScroll: true });
}

/** Shows what a change would do, asks the server's questions, and makes it. */
export function Confirm<T extends { review?: Review }>({ call, verb, first = "Review", danger, done, children }: Props<T>): JSX.Element {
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
      if (answer.review) return setReview(answer.review);
      close();
      done?.(answer);
    });
  const open = useEffectEvent(() => children ?? send());
  useEffect(() => void open(), []);
  const isAnswered = review?.questions.every((_, at) => answers[at]?.trim()) && !review.refusal;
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
        {review ? <Reviewed review={review} /> : (children ?? (busy && <Loading />))}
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
        <Failure error={error || review?.refusal} />
        {review ? (
          <Buttons label={verb} busy={busy} danger={danger} disabled={!isAnswered} back={children ? back : undefined} />
        ) : (
          <Buttons label={children ? first : "Review again"} busy={busy} />
        )}
      </Stack>
    </form>
  );
}

function Reviewed({ review }: { review: Review }): JSX.Element {
  const more = review.batches.length - BATCHES_SHOWN;
  return (
    <>
      <Facts facts={review.facts} />
      {review.paragraphs.map((text, at) => (
        <Text key={at} size="sm" style={{ whiteSpace: "pre-wrap" }}>
          {text}
        </Text>
      ))}
      {review.batches.length > 0 && (
        <List type="ordered" size="sm" spacing={4} aria-label="Plan">
          {review.batches.slice(0, BATCHES_SHOWN).map((it, at) => (
            <List.Item key={at}>
              <b>{it.machines.join(", ")}</b>: {it.steps.join(", ")}
            </List.Item>
          ))}
        </List>
      )}
      {more > 0 && <Text size="sm">And {count(more, "more step")}.</Text>}
      {review.diff && <Diff text={review.diff} />}
      {review.warnings.map((text, at) => (
        <Note key={at} tone="waiting">
          {text}
        </Note>
      ))}
      <Yaml text={review.yaml} />
    </>
  );
}
