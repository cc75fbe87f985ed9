// Transactions of the replica with generated types. This is only type-checked.
import { DRAFT_SCHEMA, openReplica, watch, type Replica } from "annalsdb-replica";
import { ReplicaProvider, useReplica, useTransact } from "annalsdb-replica/react";
import { add, patch, type Schema } from "./shop.js";

const replica = await openReplica<Schema>({ url: "/", database: "shop" });
const draft = replica.draft("plan");
const { tempids } = replica.transact([{ "db/id": "ann", "user/email": "ann", "user/tags": ["new"] }]);
replica.transact([add(tempids.ann, "user/age", 30), patch(["user/email", "ann"], { "user/name": null })], { checked: true });
replica.transact(DRAFT_SCHEMA);
draft.create();
draft.create({ "user/name": "Ann" });
draft.transact([add(1, "order/status", "order.status/paid")]);
useTransact<Schema>()([{ "user/age": 30 }], { strong: true });
for (const rejection of replica.status.rejections) replica.resolve(rejection, rejection.data);

export const untyped: Replica = replica;
ReplicaProvider({ replica });
watch(replica);

// @ts-expect-error a misspelt attribute
replica.transact([{ "user/name": "Ann", "user/agee": 30 }]);
// @ts-expect-error in a computed list
replica.transact([30].map((age) => ({ "user/name": "Ann", "user/agee": age })));
// @ts-expect-error the value
replica.transact([{ "user/age": "30" }]);
// @ts-expect-error the attributes of a draft
draft.create({ "user/name": 1 });
// @ts-expect-error an edit in a draft
draft.transact([{ "user/agee": 30 }]);
// @ts-expect-error a hook
useTransact<Schema>()([{ "user/age": "30" }]);
// @ts-expect-error a hook
useReplica<Schema>().transact([{ "user/agee": 30 }]);
