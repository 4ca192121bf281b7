/**
 * The etcd v3 API for the key-value store: the server, and a client for tools.
 */
export * as EtcdClient from "./EtcdClient.ts"
export * as EtcdImport from "./EtcdImport.ts"
export * as EtcdServer from "./EtcdServer.ts"
