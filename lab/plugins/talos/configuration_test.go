package talos

import (
	"strings"
	"testing"

	"github.com/pulumi/pulumi/sdk/v3/go/common/resource"
)

func TestAKeyOfTalos114IsUnknownAsInTheOfficialPlugin(t *testing.T) {
	patch := "apiVersion: v1alpha1\nkind: DHCPv4Config\nname: eth0\nignoreRoutes: true\n"

	err := checkPatches(resource.NewPropertyValue([]any{patch}))

	if err == nil || !strings.Contains(err.Error(), "ignoreRoutes") {
		t.Errorf("the error is %v", err)
	}
}
