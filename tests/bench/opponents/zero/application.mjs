// The application on Zero: its schema, queries and mutators. The clients and the API server share them.
import {
  createBuilder,
  createSchema,
  defineMutator,
  defineMutators,
  defineQueries,
  defineQuery,
  number,
  relationships,
  string,
  table,
} from "@rocicorp/zero";

const member = table("member").columns({ team: number(), usr: string() }).primaryKey("team", "usr");
const project = table("project").columns({ id: number(), team: number() }).primaryKey("id");
const task = table("task")
  .columns({ id: number(), project: number(), title: string(), number: number() })
  .primaryKey("id");

export const schema = createSchema({
  tables: [member, project, task],
  relationships: [
    relationships(task, ({ one }) => ({
      parent: one({ sourceField: ["project"], destField: ["id"], destSchema: project }),
    })),
    relationships(project, ({ many }) => ({
      members: many({ sourceField: ["team"], destField: ["team"], destSchema: member }),
    })),
  ],
});

const zql = createBuilder(schema);
const ofMember = (projects, user) => projects.whereExists("members", (members) => members.where("usr", user));
const visible = (tasks, user) => tasks.whereExists("parent", (projects) => ofMember(projects, user));

export const queries = defineQueries({
  tasks: defineQuery(({ args }) => zql.task.where("project", args)),
  firstProjects: defineQuery(({ args }) => zql.task.where("project", "<", args)),
  memberTasks: defineQuery(({ args, ctx }) => visible(zql.task.where("project", args), ctx.user)),
});

/** A mutator that the server runs only if the query `permission` finds a row. */
const guarded = (permission, write) =>
  defineMutator(async ({ tx, args, ctx }) => {
    if (tx.location === "server" && (await tx.run(permission(args, ctx.user))).length === 0) {
      throw new Error("the user is not a member of the team");
    }
    await write(tx.mutate.task, args);
  });
const ownTask = ({ id }, user) => visible(zql.task.where("id", id), user);
const ownProject = ({ project }, user) => ofMember(zql.project.where("id", project), user);

export const mutators = defineMutators({
  edit: guarded(ownTask, (tasks, row) => tasks.update(row)),
  insert: guarded(ownProject, (tasks, row) => tasks.insert(row)),
  remove: guarded(ownTask, (tasks, row) => tasks.delete(row)),
});
