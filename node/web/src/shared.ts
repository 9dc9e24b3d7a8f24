/** What most pages use.  build.js has each of them import this, so that it is one file for the browser and not twenty. */
import "./api/hosts.ts";
import "./api/services.ts";
import "./context.ts";
import "./parts/containers.tsx";
import "./parts/dialog.tsx";
import "./parts/fence.tsx";
import "./parts/first-login.tsx";
import "./parts/form.tsx";
import "./parts/inputs.tsx";
import "./parts/loaded.ts";
import "./parts/login.tsx";
import "./parts/password.tsx";
import "./parts/row-menu.tsx";
import "./parts/tabs.tsx";
import "./parts/theme.ts";
import "./parts/timeline.tsx";
import "./parts/title.ts";
