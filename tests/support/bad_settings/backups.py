"""Mistakes in backups and restores."""

from tests.support.bad_settings.builders import Bad, bucket

ROWS = [
    Bad(
        {"backup.directory": "/dev/null"},
        "backup.directory",
        "/dev/null",
        "is not a directory",
        "path that does not exist yet",
    ),
    Bad(
        {"backup.directory": "~nobody-here/etcd"},
        "backup.directory",
        "~nobody-here/etcd",
        "a home directory that does not exist",
        "full path",
    ),
    Bad(
        {"backup.bucket": "b"},
        "backup.bucket",
        "[secret]",
        "is not a mapping",
        "use a mapping with the keys endpoint, bucket,",
    ),
    Bad(bucket(bukket="b"), "backup.bucket.bukket", "", "does not exist", "bucket?"),
    Bad(bucket(endpoint=None), "backup.bucket.endpoint", "", "is missing", "https://fsn1"),
    Bad(
        bucket(endpoint=5),
        "backup.bucket.endpoint",
        "5",
        "is not a valid S3 endpoint URL",
        "use a URL like",
    ),
    *(
        Bad(
            bucket(endpoint=text),
            "backup.bucket.endpoint",
            text,
            "is not a valid S3 endpoint",
            "https://",
        )
        for text in ("fsn1.your-objectstorage.com", "s3://etcd", "https://", "https://a:b", "x://[")
    ),
    *(
        Bad(
            bucket(endpoint=text),
            "backup.bucket.endpoint",
            "https://a.example",
            "must not have credentials, a path",
            "https://fsn1",
        )
        for text in ("https://a.example/etcd", "https://me:pw@a.example", "https://a.example?x=1")
    ),
    Bad(
        bucket(endpoint="http://a.example"),
        "backup.bucket.endpoint",
        "http://a.example",
        "in plain text",
        "use https://",
    ),
    Bad(bucket(bucket=None), "backup.bucket.bucket", "", "is missing", "use 3 to 63"),
    Bad(
        bucket(bucket="No"),
        "backup.bucket.bucket",
        "No",
        "is not a valid bucket name",
        "use 3 to 63",
    ),
    Bad(bucket(accessKey="a"), "backup.bucket.secretKey", "", "is missing", "both keys"),
    Bad(
        bucket(accessKey="a", secretKey="hush"),
        "backup.bucket.secretKey",
        "[secret]",
        "plain text",
        "config set --secret --path backup.bucket.secretKey",
    ),
    Bad(
        bucket(agePublicKey="age1"),
        "backup.bucket.agePublicKey",
        "age1",
        "not a public age key",
        "keygen",
    ),
    *(
        Bad(
            {"backup.schedule": text},
            "backup.schedule",
            text,
            "is not a cron schedule",
            "0 3 * * *",
        )
        for text in ("@reboot", "0 3 * *", "60 3 * * *", "0 3 0 * *", "0 5-3 * * *", "*/0 3 * * *")
    ),
    Bad({"backup.schedule": "0 3 * * *"}, "backup.bucket", "", "is missing", "backup.schedule"),
    Bad(
        {"backup.restoreFrom": "s3://etcd/prod/latest"},
        "backup.restoreFrom",
        "s3://etcd/prod/latest",
        "no bucket is configured",
        "set backup.bucket",
    ),
    Bad(
        {**bucket(), "backup.restoreFrom": "S3://etcd/prod/"},
        "backup.restoreFrom",
        "s3://etcd/prod/",
        "is a folder, not a snapshot",
        "config set --path 'backup.restoreFrom' s3://etcd/prod/latest",
    ),
    Bad(
        {"backup.restoreFrom": "https://example.com/etcd.db?signature=hush"},
        "backup.restoreFrom",
        "https://example.com/etcd.db",
        "is not at the S3 endpoint",
        "use its path",
    ),
    Bad(
        {"backup.restoreFrom": "$NOWHERE/etcd.db"},
        "backup.restoreFrom",
        "$NOWHERE/etcd.db",
        "a variable that is not set",
        "full path",
    ),
    Bad(
        {"backup.ageKeyFile": "AGE-SECRET-KEY-1HUSH"},
        "backup.ageKeyFile",
        "[secret]",
        "is the content of a file",
        "`age-keygen`",
    ),
    Bad(
        {"backup.secretsFile": "cluster:\n  secret: hush\n"},
        "backup.secretsFile",
        "[secret]",
        "is the content of a file",
        "`oxide secrets`",
    ),
    Bad(
        bucket(agePublicKey="AGE-SECRET-KEY-1HUSH"),
        "backup.bucket.agePublicKey",
        "[secret]",
        "not a public age key",
        "keygen",
    ),
    Bad(
        {"backup.ageKeyFile": "/dev"}, "backup.ageKeyFile", "/dev", "is not a file", "`age-keygen`"
    ),
    Bad(
        {"backup.secretsFile": "/dev"},
        "backup.secretsFile",
        "/dev",
        "is not a file",
        "`oxide secrets`",
    ),
    Bad(
        {"backup.secretsFile": "~nobody-here/s.yaml"},
        "backup.secretsFile",
        "~nobody-here",
        "home directory that does not exist",
        "full path",
    ),
    Bad(
        {"backup.restoreFrom": "lost/etcd.db"},
        "backup.restoreFrom",
        "lost/etcd.db",
        "cannot be read: no such file",
        "remove the key",
    ),
    Bad(
        {"backup.restoreFrom": "/dev"},
        "backup.restoreFrom",
        "/dev",
        "is not a file",
        "path of a file",
    ),
    Bad(
        {"backup.restoreFrom": "a\0b"},
        "backup.restoreFrom",
        "a",
        "cannot be read",
        "path of a file",
    ),
]
