module github.com/secure-io/siv-go

go 1.27.0
