/** A story: a title, and captions and questions on the beats of one branch. A teacher can write all of it. */

import { find } from "../base/dom.js";
import { readingMs } from "../stage/player.js";
import { forkOf, pathOf } from "./branches.js";
import { Editor } from "./editor.js";

/** At such a caption the story waits for the reader's own move. */
const TURN = /^Your turn\b/;

export class Telling {
  /** @param {() => void} onEdit */
  constructor(sandbox, onEdit) {
    this.sandbox = sandbox;
    this.editor = new Editor(find("[data-editor]"), (words) => {
      this.#edit(words);
      onEdit();
    });
    this.begin({});
    sandbox.tell = (beats) => this.#told(beats);
    sandbox.addEventListener("beat", () => this.editor.isOpen && !this.isEditing && this.#fillEditor());
  }

  /** @param {string[]} [path] of the branch that the captions and questions belong to */
  begin({ title = "", about = "", captions = {}, questions = {} }, path = []) {
    Object.assign(this, { title, about, captions: { ...captions }, questions: { ...questions }, path });
  }

  get hasWords() {
    return Object.keys({ ...this.captions, ...this.questions }).length > 0;
  }

  /** The last beat that the story has words for. The run may go on after it. */
  get lastBeat() {
    const told = Object.keys({ ...this.captions, ...this.questions });
    return Math.min(this.path.length, told.length > 0 ? Math.max(...told) : Infinity);
  }

  get isReadersTurn() {
    const { player } = this.sandbox;
    return TURN.test(player.beats[player.index].caption);
  }

  /** The story's branch, and the beat at which the visitor has left it before its end. Nothing, if they have not. */
  get wayBack() {
    const { branches, player } = this.sandbox;
    const forkWith = ({ beats }) => forkOf(this.path, pathOf(beats));
    const [index, branch] = [
      forkWith(branches.current),
      branches.all.find((each) => forkWith(each) === this.path.length),
    ];
    return this.hasWords && branch && index < Math.min(player.index, this.path.length) ? { branch, index } : undefined;
  }

  /** Once the visitor has done otherwise, the story's words no longer fit. */
  #told(beats) {
    const fork = forkOf(this.path, pathOf(beats));
    return beats.map((beat, index) => {
      const question = index <= fork && this.questions[index]?.choices.length > 0 ? this.questions[index] : undefined;
      const caption = (index <= fork && this.captions[index]) || beat.caption;
      return {
        ...beat,
        question,
        lasts: readingMs(caption),
        caption: question ? `${caption} ${question.ask}` : caption,
      };
    });
  }

  openEditor(opener) {
    this.sandbox.player.play(false);
    this.#fillEditor();
    this.editor.open(opener);
  }

  #fillEditor() {
    const { player, beat } = this.sandbox;
    const isTold = player.index <= forkOf(this.path, pathOf(player.beats));
    this.editor.fill({
      title: this.title,
      caption: (isTold && this.captions[player.index]) || beat.caption,
      question: isTold ? this.questions[player.index] : undefined,
    });
  }

  /** The story is now that of the branch that is shown. */
  #edit({ title, caption, question }) {
    const { player, branches, beat } = this.sandbox;
    const path = pathOf(branches.current.beats);
    const fork = forkOf(this.path, path);
    const kept = (byBeat) =>
      Object.fromEntries(Object.entries(byBeat).filter(([index]) => index <= fork && Number(index) !== player.index));
    Object.assign(this, { path, title, captions: kept(this.captions), questions: kept(this.questions) });
    if (caption && caption !== beat.caption) this.captions[player.index] = caption;
    if (question) this.questions[player.index] = question;
    this.isEditing = true;
    this.sandbox.show(branches.current, player.index);
    this.isEditing = false;
  }
}
