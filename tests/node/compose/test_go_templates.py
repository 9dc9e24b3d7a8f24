"""Go templates: what they print, what is refused, and where they apply."""

import pytest

from node.compose.document import ComposeError
from node.compose.go_templates import render
from tests.node.compose.projects import read

VALUES = {"Values": {"A": "x", "N": "3", "LIST": "a,b", "DIR": "/srv"}, "Stack": {"Name": "shop"}}
CATALOG = "# file: rancher-compose.yml\n.catalog:\n  version: v2\n  questions: [{variable: N, default: 2}]\n"


@pytest.mark.parametrize(
    ("text", "output"),
    [
        ("a \n{{- .Values.A -}}\n b {{ .Values.NONE }}{{/* }} */}}.", "axb ."),
        ('{{if eq .Values.A "y" "z"}}1{{else if not .Values.NONE}}2{{else}}3{{end}}', "2"),
        ('{{if and (ne .Values.A "") (or .Values.NONE (contains "sr" .Values.DIR))}}yes{{end}}', "yes"),
        ("{{range $i, $e := until (atoi .Values.N)}}{{add1 $i}}{{$.Stack.Name}}{{end}}", "1shop2shop3shop"),
        ('{{range splitList "," .Values.LIST}}<{{.}}>{{end}}{{range until 0}}a{{else}}b{{end}}', "<a><b>b"),
        ("{{$n := 1}}{{if true}}{{$n = 2}}{{$n := 3}}{{end}}{{$n}}", "2"),
        ('{{.Values.NONE | default "d" | upper | quote}}', '"D"'),
        ('{{printf "%.1s %03d %v%%" .Values.DIR 7 true}}', "/ 007 true%"),
        ('{{(split "," .Values.LIST)._1}}{{with .Values.A}}{{.}}{{end}}{{gt (atoi .Values.N) 10}}', "bxfalse"),
        ('{{"{{"}}.Id}} %{{stack_name}}', "{{.Id}} %{{stack_name}}"),
    ],
)
def test_a_template_prints_what_go_prints(text: str, output: str) -> None:
    assert render(text, "f", VALUES)[0] == output


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('{{if false}}{{env "HOME"}}{{end}}', "env is not supported"),
        ('{{template "x"}}', "template is not supported"),
        ("{{.Cluster.Name}}", "there is no .Cluster.Name"),
        ("{{.Values}}", "expected one value"),
        ("{{$x}}", r"\$x is not set"),
        ("{{if true}}\n\n", "expected {{end}} for the if of line 2"),
        ("{{end}}", "end without if"),
        ("{{.Values.A", "expected }}"),
        ("{{(not true}}", "parentheses"),
        ("{{not}}", "not takes 1"),
        ("{{div 1 0}}", "zero"),
        ("{{until 99999999}}", "at most 10000 numbers"),
        ("{{range until 999}}{{range until 999}}{{end}}{{end}}", "100000 steps"),
        ('{{$s := "ab"}}{{range until 99}}{{$s = print $s $s}}{{end}}', "100000 steps"),
        ("{{range until 9999}}" + "x" * 200 + "{{end}}", "output has more than"),
        ('{{$s := "' + "x" * 2000 + '"}}{{replace "" $s $s}}', "text has more than"),
        ("{{if true}}" * 40, "deeper than 32"),
        ("{{" + "(" * 40 + "}}", "deeper than 32"),
    ],
    ids=lambda each: each[:30],
)
def test_anything_else_is_refused_with_its_line(text: str, message: str) -> None:
    with pytest.raises(ComposeError, match=f"f:2:1: Go template: .*{message}"):
        render(f"first\n{text}", "f", VALUES)


def test_both_files_see_answers_defaults_and_the_stack() -> None:
    text = "{{range until (atoi .Values.N)}}\nw{{.}}: {image: '{{$.Stack.Name}}:{{$.Release.Version}}'}\n{{end}}\n"
    text += CATALOG + "{{if .Values.N}}\nw0: {scale: {{.Values.N}} }\n{{end}}"
    assert [(each.config.scale, each.config.launch.image) for each in read(text).services.values()] == [
        (2, "shop:v2"),
        (1, "shop:v2"),
    ]
    project = read(text, stack_variables=lambda name: {"N": "3"})
    assert (len(project.services), project.from_stack) == (3, ("N",))


def test_an_error_in_the_output_has_its_line_in_the_template() -> None:
    text = "web:\n{{- if .Values.NONE}}\n  tty: true\n  user: a\n{{- end}}\n  image: [a]\n"
    with pytest.raises(ComposeError, match=r"compose\.yaml:6:10: image"):
        read(text + CATALOG)


@pytest.mark.parametrize(("head", "tail"), [("", ""), ("# notemplating\n", CATALOG)])
def test_other_files_stay_as_they_are(head: str, tail: str) -> None:
    project = read(head + "web: {image: a, command: ['{{.Values.N}}']}\n" + tail)
    assert project.services["web"].config.launch.command == ("{{.Values.N}}",)


@pytest.mark.parametrize("setting", ["image: 'a b'", "image: a, volumes: ['a b:/data']", "image: a, secrets: [none]"])
def test_a_mistake_in_an_image_a_volume_or_a_secret_stops_a_template(setting: str) -> None:
    with pytest.raises(ComposeError):
        read(f"web: {{{setting}}}\n{CATALOG}")


def test_the_search_for_settings_to_leave_out_is_bounded() -> None:
    hosts = ", ".join(f"bad{each}" for each in range(300))
    with pytest.raises(ComposeError, match="more than 2000 values"):
        read(f"web: {{image: a, extra_hosts: [{hosts}]}}\n{CATALOG}", max_values=2000)
