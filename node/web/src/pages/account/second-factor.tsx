/** The second factor of one's own account: set up an authenticator app, or do without it again. */
import { generate } from "lean-qr/nano";
import { useEffect, useRef, useState } from "preact/hooks";
import { post } from "../../api/client.ts";
import type { SecondFactor, SecondFactorSetup } from "../../api/types.ts";
import { me } from "../../context.ts";
import { ActionButton, Problem } from "../../parts/action.tsx";
import { CodeField } from "../../parts/code-field.tsx";
import { Ask, Dialog } from "../../parts/dialog.tsx";
import { Copyable, TextField } from "../../parts/form.tsx";
import { useLoaded } from "../../parts/loaded.ts";
import { useTitle } from "../../parts/title.ts";
import { speak } from "../../words/index.ts";

const words = speak(
  {
    title: "Two-factor authentication",
    onlyLocal: "This is for local accounts. If you log in through a provider, set it up there.",
    isOff: "Off: your password is enough to log in.",
    isOn: (left: number) => `On: logging in needs a code of your authenticator app. Recovery codes left: ${left}.`,
    setUp: "Set up…",
    scan: "Scan this with an authenticator app, or type the key into it.",
    picture: "QR code of the key",
    password: "Password",
    shown: "The six digits that the app shows now.",
    ends: "This ends your other sessions. API keys keep working.",
    on: "Turn on",
    off: "Turn off",
    recovery: "Recovery codes",
    keep: "Each works once, in place of a code of the app. They are shown only now: keep them apart from your phone.",
    kept: "I have saved them",
  },
  {
    title: "两步验证",
    onlyLocal: "这里只适用于本地账号。如果你通过提供方登录，请在提供方处设置。",
    isOff: "未开启：仅凭密码即可登录。",
    isOn: (left: number) => `已开启：登录需要身份验证器应用的验证码。剩余恢复码：${left} 个。`,
    setUp: "设置…",
    scan: "用身份验证器应用扫描二维码，或手动输入密钥。",
    picture: "密钥的二维码",
    password: "密码",
    shown: "应用当前显示的六位数字。",
    ends: "此操作会结束你的其他会话。API key 仍然有效。",
    on: "开启",
    off: "关闭",
    recovery: "恢复码",
    keep: "每个恢复码可代替验证码使用一次。它们只显示这一次，请与手机分开保存。",
    kept: "我已保存",
  },
);

export default function OwnSecondFactor() {
  useTitle(words.title);
  const own = me.value?.identities?.[1] ? null : me.value?.accountId;
  return (
    <div class="panels">
      <h1>{words.title}</h1>
      <section class="card stack">
        {own ? <Factor path={`/v1/secondfactors/${own}`} /> : me.value && <p>{words.onlyLocal}</p>}
      </section>
    </div>
  );
}

function Factor({ path }: { path: string }) {
  const [asked, setAsked] = useState<SecondFactorSetup | "off" | null>(null);
  const [codes, setCodes] = useState<readonly string[] | null>(null);
  const { value, error } = useLoaded<SecondFactor>(path, [asked === null]);
  if (!value) return <Problem error={error} />;
  const begin = async () => setAsked(value.enabled ? "off" : await post<SecondFactorSetup>(`${path}?action=prepare`));
  return (
    <>
      <p>{value.enabled ? words.isOn(value.recoveryCodesLeft) : words.isOff}</p>
      <div class="line">
        <ActionButton kind={value.enabled ? "bad" : "main"} act={begin}>
          {value.enabled ? `${words.off}…` : words.setUp}
        </ActionButton>
      </div>
      {asked && (
        <Change path={path} setup={asked === "off" ? null : asked} onCodes={setCodes} onClose={() => setAsked(null)} />
      )}
      {codes && (
        <Dialog title={words.recovery} isHeld onClose={() => setCodes(null)}>
          <div class="stack">
            <p>{words.keep}</p>
            <Copyable text={codes.join("\n")} />
            <button type="button" class="button is-main" onClick={() => setCodes(null)}>
              {words.kept}
            </button>
          </div>
        </Dialog>
      )}
    </>
  );
}

interface ChangeProps {
  readonly path: string;
  /** The new key; null to turn the factor off. */
  readonly setup: SecondFactorSetup | null;
  readonly onCodes: (codes: readonly string[] | null) => void;
  readonly onClose: () => void;
}

function Change({ path, setup, onCodes, onClose }: ChangeProps) {
  const [password, setPassword] = useState("");
  const [secondFactor, setCode] = useState("");
  const act = async () => {
    const proofs = { password, secondFactor };
    if (!setup) return post(`${path}?action=disable`, proofs);
    const made = await post<SecondFactorSetup>(`${path}?action=enable`, { ...proofs, secret: setup.secret });
    return onCodes(made.recoveryCodes);
  };
  return (
    <Ask title={words.title} verb={setup ? words.on : words.off} isBad={!setup} act={act} onClose={onClose}>
      {setup && (
        <>
          <p>{words.scan}</p>
          <QrCode text={setup.uri ?? ""} />
          <Copyable text={setup.secret ?? ""} />
        </>
      )}
      <TextField
        label={words.password}
        type="password"
        value={password}
        onChange={setPassword}
        autocomplete="current-password"
        isRequired
      />
      <CodeField value={secondFactor} onChange={setCode} {...(setup && { hint: words.shown })} />
      {setup && <p class="soft">{words.ends}</p>}
    </Ask>
  );
}

function QrCode({ text }: { text: string }) {
  const canvas = useRef<HTMLCanvasElement>(null);
  useEffect(() => {
    if (canvas.current) generate(text).toCanvas(canvas.current);
  }, [text]);
  return <canvas ref={canvas} class="qr-code" role="img" aria-label={words.picture} />;
}
