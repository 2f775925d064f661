// The driver for node-zookeeper-client, which has no TLS. ../README.md has the line protocol.
const readline = require("node:readline");
const { promisify } = require("node:util");
const { createClient, CreateMode } = require("node-zookeeper-client");

const client = createClient(process.argv[2], { sessionTimeout: Number(process.argv[3]) });
const call = (method, ...args) => promisify(client[method]).apply(client, args);
const report = (event) => console.log("fired", event.getPath());
const pipeline = (length, send) => Promise.all(Array.from({ length }, send));

const commands = {
  create: (path, data) => call("create", path, data),
  ephemeral: (path, data) => call("create", path, data, CreateMode.EPHEMERAL),
  multi: promisify((path, data, _, done) => client.transaction().create(path, data).commit(done)),
  set: (path, data) => call("setData", path, data),
  get: (path) => call("getData", path, report),
  exists: (path) => call("exists", path, report),
  reads: (path, _, count) => pipeline(count, () => call("getData", path)),
  writes: (path, data, count) => pipeline(count, () => call("setData", path, data)),
};

async function serve() {
  console.log("ok");
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [command, path, size = 0, count = 0] = line.split(" ");
    try {
      const result = await commands[command](path, Buffer.alloc(Number(size)), Number(count));
      console.log(command === "get" ? `ok ${result.length}` : "ok");
    } catch (failure) {
      console.log(`error ${failure.code ?? failure}`);
    }
  }
  process.exit(0);
}

client.on("disconnected", () => console.log("disconnected"));
client.once("connected", serve);
client.connect();
