/** Opens a gRPC channel. */
import { setMaxListeners } from "node:events";
import { isIP } from "node:net";
import { checkServerIdentity, type SecureContext } from "node:tls";
import { Client, credentials } from "@grpc/grpc-js";

export const MESSAGE_BYTES = 64 << 20;
const CHANNEL_OPTIONS = {
  "grpc.max_receive_message_length": MESSAGE_BYTES,
  "grpc.keepalive_time_ms": 5000,
  // Probes find a silent server much sooner. On a slow link, a ping waits behind the data that was sent before it.
  "grpc.keepalive_timeout_ms": 20_000,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1000,
  "grpc.enable_retries": 0,
  "grpc.enable_channelz": 0,
  "grpc.use_local_subchannel_pool": 1,
  // A channel must have a single connection, so that its probes tell which server it reaches.
  "grpc.service_config": JSON.stringify({ loadBalancingConfig: [{ pick_first: { shuffleAddressList: true } }] }),
  "grpc.service_config_disable_resolution": 1,
};

/** The private part of a channel that creates its connections. */
interface ChannelInternals {
  internalChannel?: {
    subchannelPool?: { getOrCreateSubchannel?(target: unknown, address: object, ...rest: unknown[]): unknown };
    resolvingLoadBalancer?: {
      childLoadBalancer?: { updateAddressList?(list: { value?: unknown[] }, ...rest: unknown[]): unknown };
    };
  };
}

/** grpc-js would send an IP address as the TLS server name, which Node.js warns about. It is still what is verified. */
export function openChannel(endpoint: string, context: SecureContext, signal: AbortSignal): Client {
  const host = endpoint.replace(/^\[|\]?:\d+$/g, "");
  const tls = credentials.createFromSecureContext(context, {
    checkServerIdentity: (_, certificate) => checkServerIdentity(host, certificate),
  });
  const serverName = isIP(host) ? { "grpc.ssl_target_name_override": "annals.invalid" } : {};
  // grpc-js would send even a connection to this host through `$https_proxy`.
  const proxy = /^(localhost|127(\.\d+){3}|::1)$/i.test(host) ? { "grpc.enable_http_proxy": 0 } : {};
  const client = new Client(endpoint, tls, { ...CHANNEL_OPTIONS, ...serverName, ...proxy });
  destroySocketsOn(signal, client);
  rotateAddresses(client);
  return client;
}

/** The shuffle of grpc-js never puts the second address first, so a client would never find that server. */
function rotateAddresses(client: Client): void {
  const balancer = (client.getChannel() as ChannelInternals).internalChannel?.resolvingLoadBalancer?.childLoadBalancer;
  const update = balancer?.updateAddressList?.bind(balancer);
  if (!balancer || !update) return;
  balancer.updateAddressList = (list, ...rest) => {
    const addresses = list.value ?? [];
    addresses.push(...addresses.splice(0, Math.floor(Math.random() * addresses.length)));
    return update(list, ...rest);
  };
}

/**
 * Closing a channel leaves a socket open if it is still connecting or has unsent data, and the program cannot exit.
 * grpc-js has no interface to its sockets, but it passes each address to Node.js as the options of one.
 */
function destroySocketsOn(signal: AbortSignal, client: Client): void {
  const pool = (client.getChannel() as ChannelInternals).internalChannel?.subchannelPool;
  const create = pool?.getOrCreateSubchannel?.bind(pool);
  if (!pool || !create) return;
  setMaxListeners(0, signal);
  const socketOptions = (address: object) => ({
    ...address,
    // grpc-js may still connect after the channel is closed, and Node.js would open that socket despite the signal.
    get signal() {
      signal.throwIfAborted();
      return signal;
    },
  });
  pool.getOrCreateSubchannel = (target, address, ...rest) => create(target, socketOptions(address), ...rest);
}
