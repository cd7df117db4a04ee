/** What this browser has done: the stories that it has finished, its answers to their questions, and the exercises that it has solved. */

import { withStorage } from "../base/storage.js";

const KEY = "paxos-bank seen";

export const seenNames = () => new Set(withStorage("localStorage", (storage) => storage.getItem(KEY))?.split(" "));

const noteSeen = (name) =>
  withStorage("localStorage", (storage) => storage.setItem(KEY, [...seenNames().add(name)].join(" ")));

const forget = (name) =>
  withStorage("localStorage", (storage) =>
    storage.setItem(KEY, [...seenNames()].filter((each) => each !== name).join(" ")),
  );

/** The attempts in which the page has shown a move or the gains, for a browser without storage. */
const helped = new Set();
const helpedName = (exercise) => `${exercise}!helped`;
/** What stands for an exercise that was only ever solved in such an attempt. */
export const shownName = (exercise) => `${exercise}!shown`;

export const wasHelped = (exercise) => helped.has(exercise) || seenNames().has(helpedName(exercise));

export function noteHelp(exercise) {
  helped.add(exercise);
  noteSeen(helpedName(exercise));
}

export function noteNewAttempt(exercise) {
  helped.delete(exercise);
  if (wasHelped(exercise)) forget(helpedName(exercise));
}

export const noteSolved = (exercise) => noteSeen(wasHelped(exercise) ? shownName(exercise) : exercise);

/** The answers since the page was loaded, for a browser without storage. */
const answers = new Set();
const answerName = (story, beat) => `${story}?${beat}`;

export function noteAnswer(story, beat) {
  answers.add(answerName(story, beat));
  noteSeen(answerName(story, beat));
}

/**
 * A story is done once its end was shown and its questions are answered, in either order.
 * @returns {number | undefined} the first of the `beats` whose question has no answer
 */
export function noteWatched(story, beats) {
  const known = new Set([...answers, ...seenNames()]);
  const skipped = [...beats.keys()].find((beat) => beats[beat].question && !known.has(answerName(story, beat)));
  if (skipped === undefined) noteSeen(story);
  return skipped;
}
