module github.com/marmos91/dittofs

go 1.27.0
