"""A real Kubernetes cluster on simulated hosts (scripts/virtual_hosts.py): a control plane, and three kubelets in three zones.

The programs come from conda-forge and Debian. Nothing outside the hosts' namespaces changes: the cgroups are read-only,
so resource limits have no effect. Volumes are directories on the hosts' disks, and nothing enforces network policies.
"""

import json
import os
import secrets
import shutil
import subprocess

import pytest

from harness import conda, failpoints
from harness.cluster import PG_BIN, ROOT, wait_until
from harness.container_image import write_image
from harness.nodes import virtual_hosts

CONDA_PACKAGES = ["kubernetes-server=1.34.3", "kubernetes-node=1.34.3", "kubernetes-client=1.34.3", "kubernetes-helm=4.2", "coredns=1.8.4"]
IMAGE, TAGS = "localhost/helium", ["test", "next"]  # With the second tag, the programs act as the next release.
HOME = virtual_hosts.HOME
PODS, SERVICES = "10.78.0.0/16", "10.79.0.0/24"
VOLUMES_PER_NODE = 4

# The kubelet would change these settings of the whole machine, so it sees files that already have the wanted values.
NODE_SETUP = """
set -e
mkdir -p log kernel_settings cni
mount --bind log /var/log
mount -t tmpfs tmpfs /var/lib
for mount in $(awk '$3 ~ /^cgroup/ {print $2}' /proc/mounts); do mount -o remount,bind,ro "$mount"; done
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \\
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  name=${setting%=*}
  echo "${setting#*=}" >"kernel_settings/${name##*/}"
  [ ! -e "/proc/sys/$name" ] || mount --bind "kernel_settings/${name##*/}" "/proc/sys/$name"
done
echo 1 >/proc/sys/net/ipv4/ip_forward
mount --make-rshared /
printf '#!/bin/sh\\nexec runc --rootless=true "$@"\\n' >runc && chmod +x runc
"""

CONTAINERD_CONFIG = f"""
version = 2
root = "{HOME}/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{IMAGE}:{TAGS[0]}"
restrict_oom_score_adj = true
disable_apparmor = true
disable_cgroup = true
disable_hugetlb_controller = true
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {{BinaryName = "{HOME}/runc"}}
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "{HOME}/cni"
[plugins."io.containerd.internal.v1.opt"]
path = "{HOME}/opt"
"""

KUBELET_CONFIG = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock", "cgroupDriver": "cgroupfs", "cgroupsPerQOS": False,
    "enforceNodeAllocatable": [], "failSwapOn": False, "failCgroupV1": False, "oomScoreAdj": 0, "protectKernelDefaults": True,
    "makeIPTablesUtilChains": False, "resolvConf": "", "clusterDomain": "cluster.local", "volumePluginDir": f"{HOME}/plugins",
    "imageGCHighThresholdPercent": 100, "evictionHard": {"memory.available": "50Mi"},
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
}

# The times are those of kubeadm, so a name resolves to a pod's old address, or not at all, for up to 30 seconds.
COREFILE = """
. {
  kubernetes cluster.local {
    kubeconfig kubeconfig test
    ttl 30
  }
  cache 30
}
"""


def install_programs():
    """Returns the directory with the programs of Kubernetes and Helm. Skips the test if they cannot be installed."""
    if reason := virtual_hosts.unsupported_reason():
        pytest.skip(reason)
    subprocess.run([ROOT / "scripts" / "deps", "kubernetes"], check=True)
    return conda.install("kubernetes-1.34.3", *CONDA_PACKAGES)


class Kubernetes:
    """It ends with its network. The calling process reaches the pods and the Services, and has the image on all nodes."""

    def __init__(self, network, programs):
        self.network, self.dir = network, network.dir
        self.master = network.add_host("master", programs)
        self.nodes = [network.add_host(f"node{number}", programs) for number in (1, 2, 3)]
        self.environment = os.environ | {"KUBECONFIG": str(self.master.disk / "kubeconfig"), "HOME": str(self.dir),
                                         "PATH": f"{programs}:{PG_BIN}:{os.environ['PATH']}"}
        self._add_routes()
        self._start_control_plane()
        write_image(self.dir / "image.tar", {f"{IMAGE}:{TAGS[0]}": [], f"{IMAGE}:{TAGS[1]}": [f"{failpoints.VARIABLE}=release_offset=1"]})
        for node in self.nodes:
            self._start_node(node)
        (self.dir / "image.tar").unlink()
        self._add_volumes()
        self.run("kubectl", "wait", "--for=create", *(f"node/{node.name}" for node in self.nodes), "--timeout=180s")
        self.run("kubectl", "wait", "--for=condition=Ready", "nodes", "--all", "--timeout=180s")

    def run(self, *command, check=True, timeout=600, input=""):
        """Runs a program as the cluster's administrator, in the root of the source tree. Returns its CompletedProcess."""
        result = subprocess.run(command, env=self.environment, cwd=ROOT, input=input, capture_output=True, text=True, timeout=timeout)
        assert not check or result.returncode == 0, f"{command}: exit status {result.returncode}\n{result.stdout}{result.stderr}"
        return result

    def get(self, *arguments):
        return json.loads(self.run("kubectl", "get", *arguments, "--output=json").stdout)

    def _start(self, host, program, *arguments):
        host.run("bash", "-c", f'"$@" >{program}.log 2>&1 </dev/null &', "bash", program, *arguments)

    def _add_routes(self):
        routes = {node: f"route add {self._pod_subnet(node)} via {node.address}\n" for node in self.nodes}
        subprocess.run(["ip", "-batch", "-"], text=True, check=True, input="".join(routes.values()) + f"route add {SERVICES} via {self.nodes[0].address}\n")
        for host in [self.master, *self.nodes]:
            others = "".join(route for node, route in routes.items() if node is not host)
            host.run("ip", "-batch", "-", input=others + f"route add default via {self.network.address}\n")

    def _pod_subnet(self, node):
        return f"10.78.{node.number}.0/24"

    def _start_control_plane(self):
        master, token = self.master, secrets.token_hex(16)
        master.run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=kubernetes",
                   "-addext", f"subjectAltName=IP:{master.address},IP:10.79.0.1", "-keyout", "server.key", "-out", "server.crt")
        (master.disk / "tokens").write_text(f"{token},admin,1,system:masters\n")
        (master.disk / "Corefile").write_text(COREFILE)
        (master.disk / "kubeconfig").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://{master.address}:6443", "insecure-skip-tls-verify": True}}],
            "users": [{"name": "test", "user": {"token": token}}], "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        (master.disk / "kubeconfig").chmod(0o600)
        self._start(master, "etcd", "--data-dir=/run/etcd")
        self._start(master, "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={master.address}",
                    "--tls-cert-file=server.crt", "--tls-private-key-file=server.key", "--token-auth-file=tokens", "--authorization-mode=RBAC",
                    "--service-account-key-file=server.key", "--service-account-signing-key-file=server.key",
                    "--service-account-issuer=https://kubernetes.default.svc", f"--service-cluster-ip-range={SERVICES}",
                    "--kubelet-preferred-address-types=InternalIP")
        wait_until(lambda: self.run("kubectl", "get", "--raw", "/readyz", check=False).returncode == 0, 300, "the API server", 2)
        common = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
        self._start(master, "kube-controller-manager", *common, "--root-ca-file=server.crt", "--service-account-private-key-file=server.key")
        self._start(master, "kube-scheduler", *common)
        self._start(master, "coredns")

    def _start_node(self, node):
        node.run("bash", "-c", NODE_SETUP)
        shutil.copy(self.master.disk / "kubeconfig", node.disk)
        os.link(self.dir / "image.tar", node.disk / "image.tar")
        (node.disk / "containerd.toml").write_text(CONTAINERD_CONFIG)
        (node.disk / "kubelet.json").write_text(json.dumps(KUBELET_CONFIG | {"clusterDNS": [self.master.address]}))
        addresses = {"type": "host-local", "subnet": self._pod_subnet(node), "routes": [{"dst": "0.0.0.0/0"}]}
        (node.disk / "cni/pods.conflist").write_text(json.dumps({"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp", "ipam": addresses}]}))
        self._start(node, "containerd", "--config=containerd.toml")
        wait_until(lambda: node.run("ctr", "version", check=False).returncode == 0, 120, "containerd", 0.5)
        node.run("ctr", "--namespace=k8s.io", "images", "import", "image.tar")
        (node.disk / "image.tar").unlink()
        self._start(node, "kubelet", "--kubeconfig=kubeconfig", "--config=kubelet.json", f"--root-dir={HOME}/kubelet", f"--node-ip={node.address}",
                    f"--node-labels=topology.kubernetes.io/zone=zone-{node.name}")
        self._start(node, "kube-proxy", "--kubeconfig=kubeconfig", "--proxy-mode=nftables", f"--cluster-cidr={PODS}", "--oom-score-adj=0",
                    "--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0")

    def _add_volumes(self):
        """A volume is used once, so a new claim always gets an empty one."""
        items = [{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
                  "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
                  "volumeBindingMode": "WaitForFirstConsumer"}]
        for node in self.nodes:
            on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}]}
            items += [{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"{node.name}-{number}"},
                       "spec": {"capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "local",
                                "hostPath": {"path": f"{HOME}/volumes/{number}", "type": "DirectoryOrCreate"},
                                "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}}}} for number in range(VOLUMES_PER_NODE)]
        self.run("kubectl", "create", "--validate=false", "--filename=-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
