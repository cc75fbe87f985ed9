package annalsdb;

/**
 * The response to a probe.
 *
 * @param server the name of the server, or null from a proxy
 * @param servers the number of healthy peer servers in the cluster, or {@link #UNKNOWN_SERVERS}
 */
record Health(String server, int servers, boolean isReady) {
    /** A client never reaches this many, so it keeps looking. */
    static final int UNKNOWN_SERVERS = Integer.MAX_VALUE;
}
