// The data, and the result that every system must show. The tasks are those of ../opponents/zero/tasks.mjs.
import assert from "node:assert/strict";

export const PROJECT_SIZE = 1_000;
/** A task has four attributes, so these are 100,000 datoms. */
export const PROJECTS = 25;
/** The project whose tasks are the result. */
export const SHOWN = 0;

/** The tasks of the first `projects` projects, interleaved in id order. */
export function tasks(projects) {
  const task = (id) => ({ id, project: (id - 1) % PROJECTS, title: `Task number ${id}`, number: id });
  return Array.from({ length: PROJECTS * PROJECT_SIZE }, (_, n) => task(n + 1)).filter((it) => it.project < projects);
}

/** The expected result. */
export class Model {
  tasks = tasks(PROJECTS).filter(({ project }) => project === SHOWN);
  #counter = PROJECTS * PROJECT_SIZE;

  /** Gives the task at `index` a new number, and returns it. */
  edit(index) {
    return Object.assign(this.tasks[index], { number: ++this.#counter });
  }

  /** Fails unless `rows` are the tasks, in any order. */
  verify(rows, titleAndNumber = ({ title, number }) => [title, number]) {
    const numbers = new Map(rows.map(titleAndNumber));
    assert.equal(rows.length, PROJECT_SIZE);
    for (const { title, number } of this.tasks) assert.equal(numbers.get(title), number, title);
  }
}
