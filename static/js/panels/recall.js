/** Finds the beats of a subject of the past wherever the site still has it, or else the reason why it has not. */

import { jsonOf } from "../base/json.js";
import { ask, fetchJson } from "../base/rest.js";
import { sitePath } from "../base/site.js";
import { Recorded } from "../feed/recorded.js";
import { parseClipWord, parseFollowWord } from "../stage/address.js";
import { recordedBeats } from "../stage/awaited.js";
import { beatsOf } from "../stage/beats.js";
import { traceOfSteps } from "../stage/storedsteps.js";
import { hasPage } from "./eventlist.js";

const NOTHING = { beats: [], isOver: false };
const NOT_SAMPLED = "That is not in the recording: under load, only a sample is recorded.";
const FORGOTTEN = "That time is no longer recorded: the site forgets its oldest recordings, unless they are saved.";

const isComplete = ({ isOver, isWhole }) => isOver && isWhole;

/** The recordings that cover the time. A saved one may be of another bank, so only a transaction's id is safe in it. */
async function recordingsAt({ subject, ts }, { source }) {
  const { results } = await fetchJson(document.body.dataset.recordings);
  return results.filter(
    ({ id, saved, start, end }) => start <= ts && (ts <= end || id === source?.id) && (!saved || subject.tx),
  );
}

function recordingBeats(metadata, word) {
  const recorded = new Recorded(`${document.body.dataset.recordings}${metadata.id}/`, metadata);
  return recordedBeats(recorded, word, beatsOf);
}

/** The site keeps a transfer that was sent by hand whole (bankweb/ledger/lookup/clips.py). */
export async function clipBeats(tx) {
  const response = await ask(sitePath(`transactions/${tx}/?part=clip`));
  if (response.status !== 200) return NOTHING;
  const { state, events } = await jsonOf(response);
  return beatsOf(state, events, { tx });
}

/** A redistribution keeps some of its batches (bankweb/redistribution/moving/batch_clips.py). */
async function batchBeats({ clip, number }) {
  const response = await ask(clip);
  if (response.status !== 200) return NOTHING;
  const { state, events, move } = await jsonOf(response);
  return beatsOf(state, events, { move, called: number });
}

async function stepBeats(tx) {
  const response = await ask(sitePath(`api/transactions/${tx}/steps/`));
  if (response.status === 404) return NOTHING;
  const stored = await jsonOf(response);
  if (!response.ok) throw new Error(stored.detail);
  if (stored.steps.length === 0) return NOTHING;
  const { state, events } = traceOfSteps(stored);
  return beatsOf(state, events, { tx });
}

/**
 * @param {import("../feed/store.js").Store} store
 * @param {string} word the subject and its time (../stage/address.js)
 * @returns {Promise<{beats: object[], problem: string}>} `problem` is for when there are no beats
 */
export async function recall(store, word) {
  const batch = parseClipWord(word);
  if (batch) return { beats: (await batchBeats(batch)).beats, problem: "This batch is no longer kept." };
  const { subject, ts } = parseFollowWord(word);
  if (!subject) return { beats: [], problem: "This link names nothing that can be played." };
  let best = await recordedBeats(store, word, beatsOf);
  // A recording's page tells only what is in that recording.
  if (isComplete(best) || !store.live) return { beats: best.beats, problem: NOT_SAMPLED };
  const recordings = await recordingsAt({ subject, ts }, store);
  const readers = [
    ...recordings.filter(({ id }) => id !== store.source?.id).map((other) => () => recordingBeats(other, word)),
    ...(hasPage(subject.tx) ? [() => clipBeats(subject.tx), () => stepBeats(subject.tx)] : []),
  ];
  for (const read of readers) {
    const found = await read();
    if (isComplete(found) || best.beats.length === 0) best = found;
    if (isComplete(best)) break;
  }
  return { beats: best.beats, problem: recordings.length > 0 ? NOT_SAMPLED : FORGOTTEN };
}
