// npm's oidc-provider with one client, its own login form that takes any password, and rotating refresh tokens.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const [packages, issuer, people, client] = process.argv.slice(2);
const { default: Provider } = await import(createRequire(packages).resolve("oidc-provider"));
const provider = new Provider(issuer, {
  clients: [{ ...JSON.parse(client), grant_types: ["authorization_code", "refresh_token"] }],
  claims: { openid: ["sub"], profile: ["name", "preferred_username"], groups: ["groups"] },
  pkce: { required: () => true },
  rotateRefreshToken: true,
  findAccount(_, sub) {
    const claims = JSON.parse(readFileSync(people, "utf8"))[sub];
    return claims && { accountId: sub, claims: () => ({ sub, ...claims }) };
  },
});
// Its forms would load a font from the internet.
provider.use(async (context, next) => {
  await next();
  if (typeof context.body === "string") context.body = context.body.replace(/@import url\(.*?\);/g, "");
});
provider.listen(new URL(issuer).port, "127.0.0.1", () => console.log("listening"));
