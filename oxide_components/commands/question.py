"""Asks the user a question. Without any input, the answer is empty."""

import sys


def answer_to(question: str) -> str:
    print(question, end="", flush=True)
    return sys.stdin.readline().strip()


def confirms(question: str = "Type yes to continue: ") -> bool:
    return answer_to(question).lower() == "yes"
