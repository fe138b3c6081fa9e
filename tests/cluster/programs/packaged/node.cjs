// SPDX-License-Identifier: GPL-2.0-only

const { Worker, isMainThread, parentPort, workerData } = require("worker_threads");
const { createHash } = require("crypto");
if (isMainThread) {
  const found = [];
  for (let seed = 0; seed < 3; seed++)
    new Worker(__filename, { workerData: seed }).on("message", (value) => {
      found.push(value);
      if (found.length == 3) console.log(found.sort().join("\n"));
    });
} else {
  let value = String(workerData);
  for (let i = 0; i < 60000; i++) value = createHash("sha256").update(value).digest("hex");
  parentPort.postMessage(value);
}
