// What the examples share: a session, and a queue in which the first one has the lock.
"use strict";

const { randomUUID } = require("node:crypto");
const ZooKeeper = require("zookeeper");

const { ZOO_EPHEMERAL_SEQUENTIAL, ZOO_LOG_LEVEL_ERROR, ZNODEEXISTS, ZNONODE } = ZooKeeper.constants;

/** Connects to the servers in the program's first argument and calls use(client). Throws if the session ends before it returns. */
exports.withSession = async (use) => {
    // This library cannot do TLS, nor can others for Node: see ../tls-tunnel.
    const client = new ZooKeeper({
        connect: process.argv[2] ?? "localhost:2181",
        timeout: 10000,
        debug_level: ZOO_LOG_LEVEL_ERROR,
    });
    // After a lost connection the client connects again by itself. Once the session has expired, it is of no more use: calls
    // and watches may never be answered.
    const expired = new Promise((_, reject) => client.once("close", () => reject(new Error("the session has expired"))));
    const connected = new Promise((resolve) => client.once("connect", resolve));
    client.init({});
    try {
        return await Promise.race([expired, connected.then(() => use(client))]);
    } finally {
        client.close();
    }
};

/** Waits until this session is the first in the queue at `path`. It stays first until it ends, or deletes the returned znode. */
exports.waitForTurn = async (client, path) => {
    await createIfMissing(client, path, "");
    // The name is Curator's, so that programs in Java, Go and Rust can wait in the same queue.
    const own = await client.create(`${path}/_c_${randomUUID()}-lock-`, "", ZOO_EPHEMERAL_SEQUENTIAL);
    for (;;) {
        const names = await client.get_children(path, false);
        names.sort((one, other) => one.slice(-10).localeCompare(other.slice(-10)));
        const position = names.indexOf(own.slice(path.length + 1));
        if (position < 0) throw new Error(`${own} is gone`);
        if (position === 0) return own;
        // Wait for the one before only. If everybody watched the first, all would wake up at each change.
        await gone(client, `${path}/${names[position - 1]}`);
    }
};

const gone = (client, path) =>
    new Promise((resolve, reject) => {
        client.w_get(path, resolve).catch((error) => (isCode(error, ZNONODE) ? resolve() : reject(error)));
    });

const createIfMissing = async (client, path, data) => {
    try {
        await client.create(path, data, 0);
    } catch (error) {
        if (!isCode(error, ZNODEEXISTS)) throw error;
    }
};

/** Whether an error is of this kind. The library only tells in the text. */
const isCode = (error, code) => error.message.startsWith(`${code} `);

Object.assign(exports, { createIfMissing, isCode });
