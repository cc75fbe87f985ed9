/** The state machine of a replica, with typed inputs and outputs. See replica.proto. */
import { create, toBinary, type MessageInitShape as Init } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { decode, fields } from "annalsdb/internal";
import * as pb from "../generated/annals/replica/v1/replica_pb.js";
import type { Instance } from "./module.js";

/** An input. Responses stay encoded, because only the engine needs their contents. */
export type Command = NonNullable<Init<typeof pb.InputSchema>["input"]> | { case: "response"; value: Uint8Array };

/** An output, with its requests as the engine has encoded them. */
export type Output = Omit<pb.Output, "requests"> & { requests: Uint8Array[] };

/** Encodes an input, in parts. Throws for an invalid value. */
export function encodeInput(command: Command): Uint8Array[] {
  const input = command.case === "response" ? undefined : command;
  const message = toBinary(pb.InputSchema, create(pb.InputSchema, { nowMs: BigInt(Date.now()), input }));
  if (command.case !== "response") return [message];
  const header = new BinaryWriter().tag(pb.InputSchema.field.received.number, WireType.LengthDelimited);
  return [message, header.uint32(command.value.length).finish(), command.value];
}

/** Runs an encoded input. If this throws, the instance must not be used again. */
export function handle(instance: Instance, input: Uint8Array[]): Output {
  const bytes = instance.call("handle", ...input);
  const output = decode.message(pb.OutputSchema, bytes) as pb.Output;
  const requests = output.requests.length ? fields(bytes)[pb.OutputSchema.field.requests.number] : undefined;
  return Object.assign(output, { requests: requests ?? [] });
}
