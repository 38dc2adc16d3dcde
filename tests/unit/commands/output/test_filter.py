"""The forms in which errors quote secrets and objects, and text that only looks like them."""

import base64
import json
import random
import shlex
import string
import textwrap
import time
from urllib.parse import quote_plus

import pytest

from oxide_components.cluster.state.secret_strings import credentials_in, parts_of
from oxide_components.commands.output.streams import filtered_output, hide, publishable
from oxide_components.messages.redaction import show
from tests.support import ROOT

KEY = "Zq81hTr0pLw5Xc7Vb2Nm4Kd9Gs3Fj6Ya"
OBJECT = json.dumps({"spec": {"a": ['}"]', "\\"], "b": "zq"}}, separators=(",", ":"))


def _published(text, *secrets):
    with filtered_output():
        hide(part for secret in secrets for part in parts_of(secret))
        return publishable(text)


def _base64(text):
    return base64.b64encode(text.encode()).decode()


FORMS = {
    "plain": str,
    "one line": lambda text: " ".join(text.split()),
    "indented": lambda text: textwrap.indent(text, "    "),
    "JSON": json.dumps,
    "JSON three times": lambda text: json.dumps(json.dumps(json.dumps(text))),
    "Go": lambda text: json.dumps(text, ensure_ascii=False).translate(
        {ord("<"): r"\u003c", ord(">"): r"\u003e", ord("&"): r"\u0026"}
    ),
    "Python": repr,
    "shell": shlex.quote,
    "URL": quote_plus,
    "Base64": _base64,
    "URL-safe Base64": lambda text: base64.urlsafe_b64encode(text.encode()).decode(),
    "Base64 at offset 1": lambda text: _base64(f"abc:{text}\n"),
    "Base64 at offset 2": lambda text: _base64(f"user:{text}"),
    "Base64 of JSON": lambda text: _base64(json.dumps({"auth": text})),
    "Base64 twice": lambda text: _base64(json.dumps({"auth": _base64(f"user:{text}")})),
    "wrapped Base64": lambda text: base64.encodebytes(f"{'.' * 54}{text} end".encode()).decode(),
}


@pytest.mark.parametrize("form", FORMS)
def test_random_secrets_are_masked_in_each_form(form):
    generator = random.Random(1)  # noqa: S311
    alphabet = string.ascii_letters + string.digits + string.punctuation + " \n\täß密"
    for _ in range(100):
        middle = generator.choices(alphabet, k=generator.choice([2, 5, 20, 100]))
        secret = f"Zq{''.join(middle)}7x"

        text = _published(f"before {FORMS[form](secret)} after", secret)

        assert [word.strip("\\\"'") for word in text.split()] == ["before", "[secret]", "after"]


@pytest.mark.parametrize(
    ("secret", "escaped"),
    [
        pytest.param("zq<ä\x01z", r"zq<ä\u0001z", id="JSON in UTF-8"),
        pytest.param("zq\x01zq", r"zq\x01zq", id="Python"),
        pytest.param("zq'zq", "zq''zq", id="YAML"),
        pytest.param("zq/z q", "zq/z%20q", id="URL path"),
        pytest.param("zq/z q", "zq%2Fz%20q", id="URL password"),
    ],
)
def test_escapes_that_only_one_format_has_are_masked(secret, escaped):
    assert _published(f"got {escaped}", secret) == "got [secret]"


@pytest.mark.parametrize(
    ("secret", "text", "expected"),
    [
        (KEY, f"got {KEY[:14]}...", "got [secret]..."),
        (KEY, f"...{KEY[-12:]} is wrong", "...[secret] is wrong"),
        (KEY, textwrap.fill(KEY, 5), "[secret]"),
        (KEY, f"got {_base64(KEY)[3:25]}...", "got [secret]..."),
        (_base64("zqpassword"), "got zqpassword", "got [secret]"),
        ("the secret of the cluster", "got the secret of\n  the cluster", "got [secret]"),
        ("zqone\nzqtwo", r'"a\nzqtwo"', r'"a\n[secret]"'),
        (f"Bearer {KEY[:16]}", f"got {KEY[:16]}", "got [secret]"),
        ("https://me:zq%40pw@host", "got zq@pw", "got [secret]"),
        ("ubern", "Kubernetes, ubern", "Kubernetes, [secret]"),
    ],
)
def test_parts_of_secrets_are_masked(secret, text, expected):
    assert _published(text, secret) == expected


@pytest.mark.parametrize(
    "quoted",
    [
        OBJECT,
        json.dumps(OBJECT),
        json.dumps(json.dumps(OBJECT))[1:-1],
        '{ "apiVersion": "v1", "data": { "a": "zq" } }',
        '"map[data:map[a:zq] kind:Secret]"',
        "map[name:A value:[zq]]",
        'map[string]interface {}{"a":[]interface {}{"zq}"}}',
        'map[string]string{"a":"zq"}',
        '[]core.EnvVar{core.EnvVar{Name:"A", Value:"zq"}}',
        "&Secret{Data:map[string][]byte{a: [122 113],},}",
    ],
)
def test_an_object_dump_is_omitted_and_the_reason_is_kept(quoted):
    assert publishable(f'a: {quoted}: env[2] "b"') == 'a: [object omitted]: env[2] "b"'
    assert publishable(f"a: {quoted[:-2]}\nnext") == "a: [object omitted]\nnext"


@pytest.mark.parametrize(
    "text",
    [
        """run `kubectl patch cronjob etcd-backup -p '{"spec":{"suspend":false}}'`""",
        'add {"name": "hcloud-volumes", "defaultStorageClass": true} to the list',
        'use {"apiVersion": "v1alpha1", "kind": "LinkConfig"}',
        f"oxide:talos: {show(OBJECT * 5)} is not a patch; remove it",
        'Invalid value: "a b": cannot unmarshal number into map[string]interface {}',
        "{.status.phase} of pod cilium-operator-c9xzq is not ready on 节点",
        "the last update did not finish",
    ],
)
def test_advice_and_text_that_resembles_a_secret_are_not_masked(text):
    assert _published(text, "cilium-operator-config", "lastupdate", "zq: did not finish it") == text


@pytest.mark.parametrize("word", ["admin", "production", "bookshop", "orders-postgresql"])
@pytest.mark.parametrize(
    "text",
    [
        "PDB NAME/NAME: rejects VALUE",
        "waiting for pod NAME/NAME-0 (The disruption budget NAME needs VALUE)",
        "the user volume NAME is not ready: wrong key VALUE",
        "No other node accepts NAME/NAME-0, NAME/web yet",
        'Deployment NAME in namespace NAME: namespace "VALUE" not found',
        "run `bin/oxide recover --stack NAME`, not VALUE",
        "run `kubectl -n NAME logs NAME-0 -c NAME`",
        "run `pulumi state unprotect 'urn:pulumi:NAME::NAME::a:b/c:D::NAME'`",
        "`pulumi config set --stack NAME --path NAME.key VALUE`",
        "`kubectl create secret generic NAME --from-literal=a=VALUE`, `kubectl --token VALUE`",
        "login of me/VALUE with key-VALUE or VALUE-2 at https://me:VALUE@host/VALUE/a",
        'cannot pull example.com/VALUE/api or "VALUE/api"',
    ],
)
def test_a_secret_word_is_masked_as_a_value_but_not_as_a_resource_name(text, word):
    text = text.replace("NAME", word)

    assert _published(text.replace("VALUE", word), word) == text.replace("VALUE", "[secret]")


@pytest.mark.parametrize("text", ["pod {}", "`kubectl get {}`", "{}/name"])
def test_a_random_key_is_masked_even_in_the_position_of_a_name(text):
    assert _published(text.format(KEY), KEY) == text.format("[secret]")


def test_the_issuer_in_a_certificate_is_not_masked():
    assert _published("talos.patches", _base64("\x13\x05talos")) == "talos.patches"


def test_the_troubleshooting_page_passes_unchanged():
    page = (ROOT / "docs/troubleshooting.md").read_text()

    assert _published(page, KEY, "enabled: true\nnamespace: kube-system\nport: 6443") == page


@pytest.mark.slow
@pytest.mark.parametrize(
    "unit", ["a", "A1", "\\", " ", '{"spec":', "map[", "`kubectl ", "a.", "://a:", "token=", "YWFh"]
)
def test_filtering_takes_linear_time(unit):
    def seconds(length):
        text = unit * (length // len(unit))
        start = time.process_time()
        _published(text, text, *credentials_in(text), "aaaaa")
        return time.process_time() - start

    assert seconds(40_000) < 24 * seconds(5_000) + 0.5


def test_the_field_names_of_a_secret_manifest_stay_readable():
    manifest = """
        metadata: {name: zebra, namespace: okapi, labels: {tapir: lemur}}
        stringData: {gecko: koala}
        env: [{name: llama, value: bison}]
    """
    fields = "name, namespace, labels, value"

    assert _published(fields, manifest) == fields
    for word in ("zebra", "okapi", "tapir", "lemur", "gecko", "koala", "llama", "bison"):
        assert _published(word, manifest) == "[secret]"
