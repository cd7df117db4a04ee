/** A bank's beats in each view of the stage, for slides and for a saved web page. */

import { cardsOf } from "./draw/diagram.js";
import { longLogOf } from "./draw/longlog.js";
import { drawingOf, pickerOf } from "./drawing.js";
import { playerDrawing } from "./rundiagram.js";

/** The room above the logs, for the cards of the requests. */
const BAND = 66;

const logDrawing = (scene, width, height, { opened, picks }) => [
  ...cardsOf(scene, width),
  ...longLogOf(scene, { top: BAND, width, height, opened }, pickerOf(picks)),
];

/** A diagram shows all that has happened up to a scene, which therefore has the `index` of its beat. */
const diagramDrawing =
  (beats) =>
  (scene, ...room) =>
    playerDrawing({ isOpen: true, beats, index: scene.index })(scene, ...room);

/** Each scene notes its view, and its place among the beats. */
export const inView = (beats, view = "nodes") =>
  beats.map((beat, index) => ({ ...beat, scene: { ...beat.scene, view, index } }));

/** The drawing of the beats that `inView` has returned. */
export const drawingIn = (beats) =>
  ({ nodes: drawingOf, messages: diagramDrawing(beats), log: logDrawing })[beats[0].scene.view];
