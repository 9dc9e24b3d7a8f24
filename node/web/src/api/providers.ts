/** The login providers: the type of their settings in the API, and the last part of their page's address. */
export interface Provider {
  readonly type: string;
  readonly page: string;
  readonly name: string;
  /** Corral passes a password to it; to the others the browser goes. */
  readonly isDirectory: boolean;
}

export const PROVIDERS: readonly Provider[] = [
  { type: "openldapconfig", page: "openldap", name: "OpenLDAP", isDirectory: true },
  { type: "ldapconfig", page: "activedirectory", name: "Active Directory", isDirectory: true },
  { type: "githubconfig", page: "github", name: "GitHub", isDirectory: false },
  { type: "oidcconfig", page: "oidc", name: "OpenID Connect", isDirectory: false },
];
