// Preloaded into zero-cache, which has no setting for its listen address and would accept connections on all interfaces.
import { Server } from "node:net";

const listen = Server.prototype.listen;
Server.prototype.listen = function (options, ...rest) {
  return listen.call(this, options?.port === undefined ? options : { ...options, host: "127.0.0.1" }, ...rest);
};
