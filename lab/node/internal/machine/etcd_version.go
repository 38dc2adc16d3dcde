package machine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/blang/semver/v4"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"oxide.lab/node/internal/fabric"
)

// One etcd runs here for all versions of Talos. What tells them apart is the rule by which members of several versions
// live together (server/etcdserver/version of etcd), and that is kept beside it.

// etcdReleases are the versions of etcd that releases of Talos bring from then on: their DefaultEtcdVersion.
var etcdReleases = []struct{ talos, etcd semver.Version }{
	{semver.MustParse("1.12.0"), semver.MustParse("3.6.7")},
	{semver.MustParse("1.13.0"), semver.MustParse("3.6.9")},
	{semver.MustParse("1.13.1"), semver.MustParse("3.6.11")},
	{semver.MustParse("1.13.4"), semver.MustParse("3.6.12")},
	{semver.MustParse("1.14.0"), semver.MustParse("3.7.1")},
	{semver.MustParse("1.15.0"), semver.MustParse("3.7.5")},
}

// oldestBeside is the oldest member that etcd 3.7 is meant to meet, by its upgrade guide.
var oldestBeside = semver.MustParse("3.6.11")

// versionInterval is how often members look at each other's versions; etcd's leader does every five seconds.
const versionInterval = 2 * time.Second

var errIncompatible = errors.New("incompatible with current running cluster")

// etcdCluster is what all members record of their cluster.
type etcdCluster struct {
	// Revision grows with every change; the newest record counts.
	Revision int `json:"revision"`
	// Version is the minor that the cluster speaks. No older member starts.
	Version semver.Version `json:"version"`
	// Target is the older minor that the cluster was asked to go back to; 0.0.0 for none.
	Target semver.Version `json:"target"`
}

func (c etcdCluster) isDowngrading() bool { return c.Target.Major != 0 }

// withMemberVersions is the record once the cluster has followed its members.
func (c etcdCluster) withMemberVersions(oldest, newest semver.Version) etcdCluster {
	next := c

	switch {
	case c.isDowngrading() && !c.Version.EQ(c.Target):
		next.Version = c.Target
	case c.isDowngrading() && newest.EQ(c.Target):
		next.Target = semver.Version{}
	case !c.isDowngrading() && c.Version.LT(oldest):
		next.Version = oldest
	default:
		return c
	}

	next.Revision++

	return next
}

// EtcdVersion is the version of etcd that the node's Talos brings.
func (b *Boot) EtcdVersion() semver.Version {
	found := etcdReleases[0].etcd

	for _, release := range etcdReleases {
		if b.Version().GTE(release.talos) {
			found = release.etcd
		}
	}

	return found
}

func minorOf(version semver.Version) semver.Version {
	return semver.Version{Major: version.Major, Minor: version.Minor}
}

// etcdRecord lies beside the data: a member that has none does not look at it.
func (b *Boot) etcdRecord() string { return b.machine.Disk().Ephemeral("etcd-cluster.json") }

// etcdCluster is what the node's own member has recorded.
func (b *Boot) etcdCluster() etcdCluster {
	var found etcdCluster

	if data, err := os.ReadFile(b.etcdRecord()); err == nil {
		json.Unmarshal(data, &found) //nolint:errcheck // the file is written as a whole
	}

	return found
}

func (b *Boot) record(cluster etcdCluster) error {
	data, err := json.Marshal(cluster)
	if err != nil {
		return err
	}

	return writeFile(b.etcdRecord(), data)
}

// etcdMembers are the nodes of the cluster whose etcd runs, this one included.
func (b *Boot) etcdMembers() []*Boot {
	members := []*Boot{}
	if b.EtcdRunning() {
		members = append(members, b)
	}

	machines, _ := b.routes(fabric.PortEtcd) //nolint:errcheck // without others this one is left

	for _, m := range machines {
		if boot := m.Boot(); boot != nil && boot != b && boot.EtcdRunning() {
			members = append(members, boot)
		}
	}

	return members
}

func newestRecord(members []*Boot) etcdCluster {
	var newest etcdCluster

	for _, member := range members {
		if known := member.etcdCluster(); known.Revision > newest.Revision {
			newest = known
		}
	}

	return newest
}

// mayStartEtcd is the judgement of etcd itself before a member starts.
func (b *Boot) mayStartEtcd() error {
	own, others := b.EtcdVersion(), b.etcdMembers()

	if b.Etcd().HasData() {
		if known := b.etcdCluster(); minorOf(own).LT(known.Version) {
			return b.refuseEtcdData(known.Version)
		}
	} else if known := newestRecord(others); len(others) > 0 && (known.isDowngrading() || minorOf(own).LT(known.Version)) {
		return errIncompatible
	}

	for _, other := range others {
		if theirs := other.EtcdVersion(); minorOf(own).GT(minorOf(oldestBeside)) && theirs.LT(oldestBeside) {
			return fmt.Errorf("etcd %s beside a member of %s, and its upgrade guide wants %s on all of them first", own, theirs, oldestBeside)
		}
	}

	return nil
}

// refuseEtcdData leaves in etcd's log what it says when its data belongs to a newer one.
func (b *Boot) refuseEtcdData(data semver.Version) error {
	reason := fmt.Sprintf("version %q is not supported", data)

	b.Services.Set("etcd", ServiceWaiting, "Error running etcd, going to restart forever: exit status 1")

	file, err := os.OpenFile(b.Etcd().LogFile, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer file.Close() //nolint:errcheck

	fmt.Fprintf(file, `{"level":"error","ts":%q,"caller":"etcdserver/bootstrap.go:240","msg":"Failed to validate schema","error":%q}`+"\n",
		time.Now().UTC().Format(time.RFC3339), reason)

	return fmt.Errorf("etcd ended: %s", reason)
}

// followEtcdVersions does the part of etcd's leader while the member runs.
func (b *Boot) followEtcdVersions(ctx context.Context) {
	for pause(ctx, versionInterval) {
		b.followEtcdVersion(ctx)
	}
}

func (b *Boot) followEtcdVersion(ctx context.Context) {
	b.env.etcdVersions.Lock()
	defer b.env.etcdVersions.Unlock()

	members := b.etcdMembers()
	if len(members) == 0 {
		return
	}

	oldest, newest := minorOf(members[0].EtcdVersion()), minorOf(members[0].EtcdVersion())

	for _, member := range members {
		own := minorOf(member.EtcdVersion())
		if own.LT(oldest) {
			oldest = own
		}

		if own.GT(newest) {
			newest = own
		}
	}

	known := newestRecord(members)

	// Without an answer of every member nothing changes.
	if next := known.withMemberVersions(oldest, newest); next.Revision != known.Revision && b.countsEtcdMembers(ctx) == len(members) {
		known = next
	}

	for _, member := range members {
		if member.etcdCluster().Revision == known.Revision {
			continue
		}

		if err := member.record(known); err != nil {
			member.machine.Note("etcd", "%s", err)
		}

		if minorOf(member.EtcdVersion()).LT(known.Version) {
			member.etcd.halt()
		}
	}
}

// countsEtcdMembers is how many members etcd knows; none without a quorum.
func (b *Boot) countsEtcdMembers(ctx context.Context) int {
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), 5*time.Second)
	defer cancel()

	client, err := b.EtcdClient(ctx, true)
	if err != nil {
		return 0
	}
	defer client.Close() //nolint:errcheck

	list, err := client.MemberList(ctx)
	if err != nil {
		return 0
	}

	return len(list.Members)
}

// EtcdStorageVersion is the version of the data of the node's own member; empty until the cluster has one.
func (b *Boot) EtcdStorageVersion() string {
	if known := b.etcdCluster(); known.Revision > 0 {
		return known.Version.String()
	}

	return ""
}

// DowngradeEtcd validates, enables or cancels the way back to an older minor, and tells the version of the cluster.
func (b *Boot) DowngradeEtcd(ctx context.Context, action clientv3.DowngradeAction, version string) (string, error) {
	hasQuorum := b.countsEtcdMembers(ctx) > 0
	if !hasQuorum && action != clientv3.DowngradeCancel {
		return "", rpctypes.ErrTimeout
	}

	b.env.etcdVersions.Lock()
	defer b.env.etcdVersions.Unlock()

	members := b.etcdMembers()
	known := newestRecord(members)
	answer := fmt.Sprintf("%d.%d", known.Version.Major, known.Version.Minor)

	if action == clientv3.DowngradeCancel {
		// etcd only logs why it has cancelled nothing.
		if !hasQuorum || !known.isDowngrading() {
			return answer, nil
		}

		known.Target = semver.Version{}
	} else {
		target, err := semver.ParseTolerant(version)
		if err != nil {
			return "", rpctypes.ErrWrongDowngradeVersionFormat
		}

		switch {
		case target.Major != known.Version.Major || target.Minor+1 != known.Version.Minor:
			return "", rpctypes.ErrInvalidDowngradeTargetVersion
		case known.isDowngrading():
			return "", rpctypes.ErrDowngradeInProcess
		case action == clientv3.DowngradeValidate:
			return answer, nil
		}

		known.Target = target
	}

	known.Revision++

	for _, member := range members {
		if err := member.record(known); err != nil {
			return "", err
		}
	}

	return answer, nil
}
