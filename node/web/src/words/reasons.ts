/**
 * The commonest reasons of the cluster in Chinese.  A message is translated clause by clause; one that is not here stays English.
 * `{}` stands for a name or a command, `{n}` for a number, and `{…}` for the rest of the clause, which is translated in turn.
 */
const REASONS: Readonly<Record<string, string>> = {
  "In Progress": "进行中",
  "Pulling image": "正在拉取镜像",
  "pulling {}": "正在拉取 $1",
  "exited with code {}": "已退出，退出码 $1",
  "out of memory": "内存不足",
  "it is crashing": "它反复退出",
  "so it waits {} s": "等待 $1 秒后重试",
  unhealthy: "不健康",
  "{} cannot be pulled": "无法拉取 $1",
  "manifest for {} not found": "找不到镜像 $1",
  "authentication required": "需要登录",
  "port is already allocated": "端口已被占用",
  "{} of {} replaced": "已替换 $1/$2",
  "and {} more": "另有 $1 个",
  // Hosts.
  "no answer": "无响应",
  "no answer since {}": "自 $1 起无响应",
  "{} does not answer": "$1 无响应",
  "Docker on {} does not answer": "$1 上的 Docker 无响应",
  "its daemon does not answer since {}": "守护进程自 $1 起无响应",
  "its containers go on": "其容器仍在运行",
  "the last known state is running": "最后已知状态为运行中",
  "{} is on {}": "$1 位于 $2",
  "which is down": "该主机已宕机",
  "it starts elsewhere if the host stays away for {} s": "若主机 $1 秒内未恢复，它将在别处启动",
  "only if it is lost for good": "仅当它永久丢失时",
  "{} says what goes with it": "$1 会说明将一并删除的内容",
  "it has data there in {}": "它在该主机的 $1 中有数据",
  // Placement.
  "no host fits": "没有合适的主机",
  "the environment has no hosts": "此环境没有主机",
  "{} prints the command that joins one": "$1 会输出添加主机的命令",
  "{n} of {n} host|hosts is|are|has|have {…}": "$2 台主机中有 $1 台$3",
  "{n} is|are|has|have {…}": "$1 台$2",
  down: "不可用",
  failed: "失败",
  degraded: "降级",
  inactive: "已停用",
  "port {} taken": "的端口 $1 已被占用",
  "without the label {}": "没有标签 $1",
  "without a working Docker": "Docker 不可用",
  "with a nearly full disk": "磁盘将满",
  "without the volume {}": "没有卷 $1",
  "add a host": "添加主机",
  "free the port": "释放端口",
  "activate it": "启用它",
  "bring it back": "恢复它",
  "reserve less": "减少预留",
  "remove containers": "删除容器",
  "change the service's rules": "修改服务的调度规则",
  "change a host's labels with {}": "用 $1 修改主机标签",
  "no other host fits": "没有其他合适的主机",
  "see {}": "参见 $1",
  // Problems.
  "{} has {n} of {n} containers ready": "$1 有 $2/$3 个容器就绪",
  "{} is stuck in its upgrade": "$1 的升级受阻",
  "{} has failed": "$1 已失败",
  "{} has run out of memory {n} times": "$1 已 $2 次内存不足",
  "raise its mem_limit": "调高其 mem_limit",
  "or free memory on its host": "或释放其主机的内存",
  "the backup of {} on {} has failed": "$2 上 $1 的备份失败",
  "the next good backup of this data ends the problem": "该数据下次备份成功后，此问题即结束",
  "the receiver {} has refused an alert": "接收方 $1 拒收了一条告警",
  "{} says more": "$1 有更多信息",
  "see whether it runs and has a network": "检查它是否在运行、网络是否正常",
  "{} is crashing": "$1 反复退出",
  "and has only just started again": "刚刚再次启动",
  "{} and {} cannot reach each other": "$1 与 $2 无法互相访问",
  "bring {} back": "恢复 $1",
  "there is no leader": "集群没有 leader",
  "there is no leader for {}": "$1 找不到 leader",
  "no voter is spare": "没有多余的投票成员",
  "if one more fails": "若再有一台宕机",
  "the cluster takes no changes": "集群将无法接受更改",
  // Refusals.
  "the login or the password is wrong": "用户名或密码错误",
  "too many wrong passwords": "密码错误次数过多",
  "try again in {} s": "请在 $1 秒后重试",
  // The timeline.
  "created {}": "创建了 $1",
  "started {}": "启动了 $1",
  "stopped {}": "停止了 $1",
  "restarted {}": "重启了 $1",
  "removed {}": "删除了 $1",
  "changed {}": "修改了 $1",
  "upgraded {}": "升级了 $1",
  "placed {} on {}": "将 $1 调度到 $2",
  "{} joined": "$1 已加入",
  "{} was down": "$1 曾宕机",
};

export const ENGLISH: readonly string[] = Object.keys(REASONS);

const HOLES: Readonly<Record<string, string>> = { "{n}": "(\\d+)", "{}": "(`[^`]+`|\\S+)", "{…}": "(.+)" };
const PATTERNS = Object.entries(REASONS).map(([english, chinese]) => {
  const words = english.split(" ").map((word) => HOLES[word] ?? `(?:${word})`);
  return { pattern: new RegExp(`^${words.join(" ")}$`, "i"), chinese, hasRest: english.endsWith("{…}") };
});
const JOINTS: Readonly<Record<string, string>> = { "; ": "；", ": ": "：", ", ": "，", " or ": "或" };
/** Longer ones are the output of programs. */
const LONGEST = 2000;

function clause(text: string): string | null {
  for (const { pattern, chinese, hasRest } of PATTERNS) {
    const values = pattern.exec(text)?.slice(1);
    const last = values && (hasRest ? clause(values.pop() ?? "") : "");
    if (values && last !== null && last !== undefined)
      return chinese.replace(/\$(\d)/g, (_, at) => values[at - 1] ?? last);
  }
  return null;
}

export function inChinese(text: string): string {
  if (text.length > LONGEST) return text;
  const pieces = text.split(/(; |: |, | or | \(|\)[:;,] |\)$)/);
  const known = pieces.map((piece, at) => (at % 2 ? null : clause(piece)));
  const joint = (piece: string, at: number) => (known[at - 1] && known[at + 1] ? JOINTS[piece] : null);
  return pieces.map((piece, at) => known[at] ?? joint(piece, at) ?? piece).join("");
}
