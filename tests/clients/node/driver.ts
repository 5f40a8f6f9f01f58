// Runs the commands of ../README.md with the package etcd3.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { Campaign, Etcd3, IKeyValue, IOptions, Lease, Lock } from "etcd3";

let client: Etcd3;
let ttlSeconds: number;
let lease: Lease;
let lock: Lock;
let campaign: Campaign;

function options(hosts: string[]): IOptions {
  const { DRIVER_USER, DRIVER_PASSWORD, DRIVER_CA, DRIVER_CERTIFICATE, DRIVER_KEY } = process.env;
  const options: IOptions = { hosts };
  if (DRIVER_USER && DRIVER_PASSWORD) {
    options.auth = { username: DRIVER_USER, password: DRIVER_PASSWORD };
  }
  if (DRIVER_CA && DRIVER_CERTIFICATE && DRIVER_KEY) {
    options.credentials = {
      rootCertificate: readFileSync(DRIVER_CA),
      certChain: readFileSync(DRIVER_CERTIFICATE),
      privateKey: readFileSync(DRIVER_KEY),
    };
    // grpc-js would send the IP address as the TLS server name (SNI), which Node.js refuses.
    options.hosts = hosts.map((host) => host.replace("127.0.0.1", "localhost"));
  }
  return options;
}

// The library resumes the watch.
function watch(prefix: string, revision: string): void {
  const report = (kv: IKeyValue): void => console.log("event", kv.mod_revision);
  const watcher = client.watch().prefix(prefix).withPreviousKV().startRevision(revision).watcher();
  watcher.on("put", report).on("delete", report).on("disconnected", console.error);
}

async function run([command, ...words]: string[]): Promise<string> {
  switch (command) {
    case "connect":
      client = new Etcd3(options(words));
      break;
    case "put":
      await client.put(words[0]).value(words[1]);
      break;
    case "get":
      return (await client.get(words[0]).string()) ?? "";
    case "watch":
      watch(words[0], words[1]);
      break;
    case "session":
      ttlSeconds = Number(words[0]);
      lease = client.lease(ttlSeconds).on("lost", console.error);
      await lease.grant();
      break;
    case "attach":
      await lease.put(words[0]).value("");
      break;
    case "lock":
      lock = await client.lock(words[0]).ttl(ttlSeconds).acquire();
      break;
    case "unlock":
      await lock.release();
      break;
    case "campaign":
      campaign = await client.election(words[0], ttlSeconds).campaign(words[1]).wait();
      break;
    case "resign":
      await campaign.resign();
      break;
    case "observe":
      (await client.election(words[0]).observe()).on("change", (value) => console.log("leader", value));
      break;
    default:
      throw new Error(`unknown command ${command}`);
  }
  return "";
}

async function main(): Promise<never> {
  for await (const line of createInterface({ input: process.stdin })) {
    try {
      console.log("ok", await run(line.split(" ")));
    } catch (error) {
      console.log("error", JSON.stringify(String(error)));
    }
  }
  process.exit();
}

void main();
