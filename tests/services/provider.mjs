// node provider.mjs ISSUER CLIENT: oidc-provider on loopback, with its built-in forms and keys.
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import Provider from "oidc-provider";

const [issuer, client] = process.argv.slice(2);
const provider = new Provider(issuer, {
  clients: [JSON.parse(client)],
  pkce: { required: () => true },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub }) }),
});
const tls = { key: readFileSync("server.key"), cert: readFileSync("server.pem") };
createServer(tls, provider.callback()).listen(Number(new URL(issuer).port), "127.0.0.1");
