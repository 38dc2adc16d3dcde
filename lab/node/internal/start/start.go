// Package start is what the lab tells the program that starts Talos in a container.
package start

// Container is how one begins; it comes as JSON on file 3 once its network and its cgroups are there.
type Container struct {
	Hostname string
	// Root is the file system that all nodes share, Dir the node's own directory.
	Root, Dir string
	// Env is what Talos finds in its environment.
	Env []string
	// Controllers are the hierarchies of cgroups version 1, as mount(2) names them. Version 2 has none.
	Controllers []string
}
