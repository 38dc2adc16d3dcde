"""
The filter through which the `oxide` command prints.

1. Secrets are the encrypted values of the config and the state, and the values inside them.
2. They are masked in all messages, also if they are escaped, wrapped, truncated or in Base64.
3. A name stays: that of a resource of the stack, one after its kind, and one in a command.
4. Reports mask only the messages that they quote, never their own names, keys and fixes.
5. Quoted objects are dropped, and control characters are escaped.
"""
