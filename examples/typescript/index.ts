import * as oxide from "@pulumi/oxide";
import * as pulumi from "@pulumi/pulumi";

const config = new pulumi.Config();

const cluster = new oxide.Cluster("cluster", {
  clusterName: pulumi.getStack(),
  workers: config.getNumber("workers") ?? 2,
  podCidr: config.get("podCidr"),
  deletionProtection: config.getBoolean("deletionProtection") ?? true,
});

new oxide.WorkerPool("batch", { join: cluster.join, count: 1 });

// The command `oxide` reads these outputs.
export const { kubeconfig, talosconfig, nodes, adminCidrs, join } = cluster;
