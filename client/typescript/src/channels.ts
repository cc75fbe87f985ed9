/** The connections to one endpoint. */
import type { Client, ClientDuplexStream } from "@grpc/grpc-js";

type Stream = ClientDuplexStream<Buffer, Buffer>;

/** A server allows 128 concurrent calls per connection, and further ones wait. Proxies often allow 100. */
const MAX_STREAMS = 100;
/** The rest of the first connection is reserved for unary calls. */
const MAX_STREAMS_ON_FIRST = 32;

/** Opens further channels as streams fill them, so that no call waits for a stream. gRPC disconnects idle ones. */
export class Channels {
  readonly #all: { client: Client; free: number }[];

  constructor(private readonly open: () => Client) {
    this.#all = [{ client: open(), free: MAX_STREAMS_ON_FIRST }];
  }

  /** The channel for unary calls. */
  get first(): Client {
    return this.#all[0].client;
  }

  /** Starts a stream on a channel that has room for it. */
  stream(start: (client: Client) => Stream): Stream {
    let channel = this.#all.find(({ free }) => free > 0);
    if (!channel) this.#all.push((channel = { client: this.open(), free: MAX_STREAMS }));
    const stream = start(channel.client);
    channel.free--;
    return stream.once("status", () => channel.free++);
  }

  close(): void {
    for (const { client } of this.#all) client.close();
  }
}
