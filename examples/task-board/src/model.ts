// The accounts, the columns and the queries. The attributes are in server/schema.edn.
import type { EntityId, Value } from "annalsdb-replica";
import accounts from "../accounts.json";
import type { ItemEntity, TaskEntity } from "./schema";

export type Account = (typeof accounts)[number];
export const ACCOUNTS: Account[] = accounts;

export const COLUMNS: Record<string, string> = { todo: "To do", doing: "In progress", done: "Done" };

/** The scope: what the server sends to the replica. Its policy would hide the items of any other team. */
export const TEAM_ITEMS = "[:find ?item :in $ ?team :where [?item :item/team ?team]]";

// These run in the browser.
export const COLUMN_TASKS = `[:find ?created ?task :in $ ?column
  :where [?task :task/column ?column] [?task :task/created ?created]]`;
export type ColumnRow = [created: Date, task: EntityId];

export const TASK = "[:item/title :task/column :task/created :task/owner]";
export type Task = Required<Pick<ItemEntity, "item/title"> & Pick<TaskEntity, "task/column">> &
  Pick<TaskEntity, "task/created" | "task/owner">;

export const TITLES = "[:find ?task ?title :where [?task :task/created] [?task :item/title ?title]]";
export type TitleRow = [task: EntityId, title: string];

export const DRAFTS = "[:find ?title ?name :keys title name :where [?draft :draft/name ?name] [?draft :item/title ?title]]";
export type DraftRow = { title: string; name: string };

/** A value of a task as the user knows it. A task loses its other values only when it is deleted. */
export function show(attribute: string, value: Value): string {
  if (value === null) return attribute === "task/owner" ? "No owner" : "Deleted";
  return attribute === "task/column" ? COLUMNS[`${value}`] : `${value}`;
}
