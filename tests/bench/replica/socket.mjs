// A WebSocket that records when messages arrive, and can keep transactions from reaching the server.

export const network = {
  /** When the latest message arrived. */
  receivedAt: 0,
  /** Whether to discard an outgoing message. */
  discards: () => false,
};

export class ObservedSocket extends WebSocket {
  constructor(...args) {
    super(...args);
    this.addEventListener("message", () => (network.receivedAt = performance.now()));
  }

  send(message) {
    if (!network.discards(message)) super.send(message);
  }
}
