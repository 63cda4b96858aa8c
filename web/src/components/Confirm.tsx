// The form with which a user reviews and confirms a change. It calls the API twice: first to get a
// review of the change, and then with the user's confirmation to make the change.

import { Code, ConnectError } from "@connectrpc/connect";
import { Stack, TextInput } from "@mantine/core";
import { useEffect, useEffectEvent, useState, type JSX, type ReactNode } from "react";
import type { Review } from "../api/client";
import { useCall } from "../api/hooks";
import { DialogButtons, useCloseDialog } from "./Action";
import { Failure, Loading } from "./Page";
import { Reviewed } from "./Reviewed";

interface Props<T> {
  /**
   * The API call. Without a confirmation it only returns a review. With a confirmation it makes the
   * change.
   */
  call: (confirmation?: { digest: string; answers: string[] }) => Promise<T>;
  /** The label of the button that confirms the change. */
  verb: string;
  /** The label of the button that submits the fields and requests the review. */
  reviewLabel?: string;
  danger?: boolean;
  /** A text to show instead of the server's description of the change. */
  intro?: string;
  /** Whether the YAML in the review is expanded from the start. */
  showsYaml?: boolean;
  /** Called with the server's response after the change has been made. */
  done?: (response: T) => void;
  /** The fields to fill in before the review. Without fields, the review is requested at once. */
  children?: ReactNode;
}

/** Focuses an input without scrolling to it, so that the user reads a long review from the top. */
function focusInPlace(input: HTMLInputElement | null): void {
  input?.focus({ preventScroll: true });
}

/** Shows what a change would do, asks the server's questions, and then makes the change. */
export function Confirm<T extends { review?: Review }>(props: Props<T>): JSX.Element {
  const { call, verb, reviewLabel = "Review", danger, intro, showsYaml, done, children: fields } = props;
  const [confirmedFindings, setConfirmedFindings] = useState<string[]>([]);
  const [review, setReview] = useState<Review>();
  const [answers, setAnswers] = useState<string[]>([]);
  const { busy, error, run, dismiss } = useCall();
  const close = useCloseDialog();

  const send = (): void =>
    run(async () => {
      const confirmation = review && { digest: review.digest, answers };
      const response = await call(confirmation).catch((thrown: unknown) => {
        // The server aborts if the change no longer matches the review, so the user must review it
        // again.
        if (ConnectError.from(thrown).code === Code.Aborted) setReview(undefined);
        throw thrown;
      });
      setAnswers([]);
      setConfirmedFindings([]);
      if (response.review) {
        setReview(response.review);
        return;
      }
      close();
      done?.(response);
    });
  const onMount = useEffectEvent(() => {
    if (fields === undefined || fields === null) send();
  });
  useEffect(() => onMount(), []);
  // Going through `run` also clears the error of the last call.
  const backToFields = (): void => run(() => Promise.resolve(setReview(undefined)));

  const areFindingsConfirmed = review?.plan?.findings.every((finding) => confirmedFindings.includes(finding)) ?? true;
  const areQuestionsAnswered = review?.questions.every((_question, index) => answers[index]?.trim());
  const canConfirm = areQuestionsAnswered && areFindingsConfirmed && !review?.refusal;
  // If Flux or Argo CD owns the object, the review itself explains why nothing is written.
  const refusal = review?.owner ? undefined : review?.refusal;
  return (
    <form
      // An error refers to the values that were sent, so any edit clears it.
      onChange={dismiss}
      onSubmit={(event) => {
        event.preventDefault();
        event.stopPropagation();
        if (!busy) send();
      }}
    >
      <Stack>
        {review ? (
          <Reviewed review={review} intro={intro} showsYaml={showsYaml} confirmed={confirmedFindings} confirm={setConfirmedFindings} />
        ) : (
          (fields ?? (busy && <Loading />))
        )}
        {review && !review.refusal && <Questions questions={review.questions} answers={answers} onChange={setAnswers} />}
        <Failure error={error || refusal} />
        {review ? (
          <DialogButtons
            label={review.owner ? undefined : verb}
            busy={busy}
            danger={danger}
            disabled={!canConfirm}
            back={fields ? backToFields : undefined}
          />
        ) : (
          <DialogButtons label={fields ? reviewLabel : "Review again"} busy={busy} />
        )}
      </Stack>
    </form>
  );
}

interface QuestionsProps {
  questions: string[];
  answers: string[];
  onChange: (answers: string[]) => void;
}

/** One text input for each question that the user must answer to confirm the change. */
function Questions({ questions, answers, onChange }: QuestionsProps): ReactNode {
  const currentAnswers = questions.map((_question, index) => answers[index] ?? "");
  return questions.map((question, index) => (
    <TextInput
      key={question}
      label={question}
      value={currentAnswers[index]}
      autoComplete="off"
      autoCapitalize="off"
      spellCheck={false}
      ref={index === 0 ? focusInPlace : undefined}
      onChange={(event) => onChange(currentAnswers.with(index, event.target.value))}
    />
  ));
}
