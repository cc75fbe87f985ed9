// The screens, by the name that they have in the address.
import type { ComponentType } from "react";
import type { IconName } from "../components/Icon.tsx";
import { Data } from "../screens/data/Data.tsx";
import { Entity } from "../screens/entity/Entity.tsx";
import { Activity } from "../screens/operations/Activity.tsx";
import { Cluster } from "../screens/operations/Cluster.tsx";
import { Query } from "../screens/query/Query.tsx";
import { SchemaScreen } from "../screens/schema/Schema.tsx";
import { Databases } from "../screens/start/Databases.tsx";
import { Overview } from "../screens/start/Overview.tsx";
import { Transact } from "../screens/transact/Transact.tsx";
import { Transactions } from "../screens/transactions/Transactions.tsx";

export interface Screen {
  name: string;
  title: string;
  icon: IconName;
  View: ComponentType;
}

export const DATABASE_SCREENS: Screen[] = [
  { name: "overview", title: "Overview", icon: "home", View: Overview },
  { name: "data", title: "Data", icon: "table", View: Data },
  { name: "entity", title: "Entity", icon: "entity", View: Entity },
  { name: "query", title: "Query", icon: "query", View: Query },
  { name: "schema", title: "Schema", icon: "schema", View: SchemaScreen },
  { name: "transactions", title: "Transactions", icon: "history", View: Transactions },
  { name: "transact", title: "Transact", icon: "edit", View: Transact },
];

export const START: Screen = { name: "", title: "Databases", icon: "database", View: Databases };

export const SERVER_SCREENS: Screen[] = [
  START,
  { name: "activity", title: "Activity", icon: "activity", View: Activity },
  { name: "cluster", title: "Cluster", icon: "cluster", View: Cluster },
];
