// The data of the live suite in PostgreSQL, and random changes to it. See src/live/tasks.rs.

const TEAMS = 10;
const MEMBERS = 10;
const BATCH = 10_000;

let seed = 39;
/** A number below `n`, from the Park-Miller generator. */
export function below(n) {
  seed = (seed * 48_271) % 2_147_483_647;
  return Math.floor((seed / 2_147_483_647) * n);
}

export const member = (team, number) => `user-${team}-${number}`;

/** The tasks that exist. */
export class Tasks {
  #sizes;
  #ids;
  #counter = 0;

  /** There will be a project of each size. */
  constructor(sizes) {
    this.#sizes = sizes;
    this.#ids = sizes.map(() => []);
  }

  /** Creates the tables. The tasks of the projects are interleaved in id order. */
  async load(sql) {
    await sql.unsafe(`
      create table member (team int, usr text, primary key (team, usr));
      create table project (id int primary key, team int not null);
      create table task (id int primary key, project int not null, title text not null, number int not null);
      insert into member select team, 'user-' || team || '-' || n
        from generate_series(0, ${TEAMS - 1}) team, generate_series(0, ${MEMBERS - 1}) n;
      insert into project select id, id % ${TEAMS} from generate_series(0, ${this.#sizes.length - 1}) id`);
    const largest = this.#sizes.reduce((x, y) => Math.max(x, y));
    const rows = [];
    for (let step = 0; step < largest; step++) {
      this.#sizes.forEach((size, project) => {
        if (this.count(project) * largest <= step * size) rows.push(this.#insert(project));
      });
    }
    for (let from = 0; from < rows.length; from += BATCH) {
      await sql`insert into task ${sql(rows.slice(from, from + BATCH))}`;
    }
    await sql.unsafe("create index on task (project, id); create index on project (team, id)");
    await sql.unsafe("create index on member (usr, team)");
    await sql`vacuum analyze`;
    await sql`checkpoint`;
  }

  count(project) {
    return this.#ids[project].length;
  }

  /** The name of a mutator and its argument: an edit in half of the cases, and otherwise an insert or a delete. */
  change(project) {
    const ids = this.#ids[project];
    const at = below(ids.length);
    const id = ids[at];
    if (ids.length > 0 && below(2) === 0) return ["edit", { id, number: ++this.#counter }];
    if (ids.length + below(2) <= this.#sizes[project]) return ["insert", this.#insert(project)];
    ids[at] = ids.at(-1);
    ids.pop();
    return ["remove", { id }];
  }

  #insert(project) {
    const id = ++this.#counter;
    this.#ids[project].push(id);
    return { id, project, title: `Task number ${id}`, number: id };
  }
}
