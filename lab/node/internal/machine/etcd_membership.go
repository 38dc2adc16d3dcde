package machine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	etcdres "github.com/siderolabs/talos/pkg/machinery/resources/etcd"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"oxide.lab/node/internal/process"
)

// From Talos 1.15 on, controllers run etcd: MembershipController and ServiceController in
// internal/app/machined/pkg/controllers/etcd. They first decide where the data comes from, and only then register the service.

// membershipController is the finalizer of a bootstrap request that has been acted upon.
const membershipController = "etcd.MembershipController"

// failedServiceRetry is how long a service waits after a failed pull. Talos takes up to a minute.
const failedServiceRetry = 20 * time.Second

// etcdLaunch is the decision how the member starts. Both are empty for one that has data.
type etcdLaunch struct{ initial, state string }

// HasEtcdControllers tells whether the node's Talos runs etcd through controllers.
func (b *Boot) HasEtcdControllers() bool { return b.Version().Minor >= 15 }

// etcdSettings is the part of the config whose change makes the controllers restart etcd.
func (b *Boot) etcdSettings() string {
	member := b.Config().EtcdMemberConfig()

	return fmt.Sprint(member.Image(), member.ExtraArgs(), member.ListenSubnets())
}

func (b *Boot) membership() etcdres.MembershipStatusSpec {
	b.etcd.mu.Lock()
	defer b.etcd.mu.Unlock()

	return b.etcd.membership
}

// setMembership publishes the EtcdMembershipStatus, on the nodes that have one. An id of 0 is unknown.
func (b *Boot) setMembership(phase etcdres.MembershipPhase, id uint64, failure error) {
	if !b.HasEtcdControllers() {
		return
	}

	res := etcdres.NewMembershipStatus()
	spec := res.TypedSpec()
	spec.Phase = phase

	if id != 0 {
		spec.MemberID = etcdres.FormatMemberID(id)
	}

	if failure != nil {
		spec.Error = failure.Error()
	}

	b.etcd.mu.Lock()
	defer b.etcd.mu.Unlock()

	// A node stays out of the cluster until it reboots.
	if b.etcd.membership.Phase != etcdres.MembershipPhaseLeft {
		b.etcd.membership = *spec
		b.put(b.ctx, res)
	}
}

// MayBootstrap returns the API's answer to a bootstrap that the node refuses.
func (b *Boot) MayBootstrap() error {
	isMember := b.Etcd().HasData()

	if b.HasEtcdControllers() {
		switch now := b.membership(); now.Phase { //nolint:exhaustive // the others are members
		case etcdres.MembershipPhasePreparing:
			return status.Error(codes.FailedPrecondition, "etcd is not ready yet")
		case etcdres.MembershipPhaseLeft:
			return status.Error(codes.FailedPrecondition, "etcd member left the cluster, the machine should be rebooted to join the cluster back")
		default:
			isMember = now.Phase != etcdres.MembershipPhaseJoining || now.MemberID != ""
		}
	}

	if isMember {
		return status.Error(codes.AlreadyExists, "etcd data directory is not empty")
	}

	return nil
}

// publishBootstrapRequest replaces the EtcdBootstrapRequest. The caller holds the lock of b.etcd.
func (b *Boot) publishBootstrapRequest() {
	request := etcdres.NewBootstrapRequest()
	*request.TypedSpec() = etcdres.BootstrapRequestSpec{RecoverFromSnapshot: b.etcd.fromSnapshot, RecoverSkipHashCheck: b.etcd.skipHash}

	b.State.RemoveFinalizer(b.ctx, request.Metadata(), membershipController) //nolint:errcheck // there may be none
	drop(b.ctx, b.State, request)
	b.put(b.ctx, request)
}

// finishBootstrapRequest marks the request as acted upon, unless a new one has replaced it.
func (b *Boot) finishBootstrapRequest() {
	b.etcd.mu.Lock()
	defer b.etcd.mu.Unlock()

	if !b.etcd.bootstrap {
		b.State.AddFinalizer(b.ctx, etcdres.NewBootstrapRequest().Metadata(), membershipController) //nolint:errcheck // fails only when the boot ends
	}
}

// learnerMarker is the file that declares a learner's data disposable. It holds the member's id.
func (b *Boot) learnerMarker() string { return filepath.Join(b.Etcd().DataDir, ".talos-learner") }

// markedLearner is the id in the marker; 0 without one.
func (b *Boot) markedLearner() uint64 {
	data, _ := os.ReadFile(b.learnerMarker())                       //nolint:errcheck // most members have none
	id, _ := etcdres.ParseMemberID(strings.TrimSpace(string(data))) //nolint:errcheck

	return id
}

// controlledEtcd is what the controllers remember between two starts of the member. Only runEtcd uses it.
type controlledEtcd struct {
	*Boot

	launch *etcdLaunch
	// recoveryError stays in the status until the member is launched, also while another snapshot is tried.
	recoveryError error
	// retryAt is when the service, which has failed with failedSettings, starts again.
	retryAt        time.Time
	failedSettings string
}

// start is startEtcd with the controllers.
func (c *controlledEtcd) start(ctx context.Context) (learner uint64, p *process.Process, err error) {
	address, err := c.etcdAddress()
	if err == nil {
		err = c.prepareEtcd(address)
	}

	if err != nil {
		c.setMembership(etcdres.MembershipPhasePreparing, 0, nil)

		return 0, nil, err
	}

	if c.launch == nil {
		if c.launch, err = c.decide(ctx); err != nil {
			return 0, nil, err
		}

		c.Services.Set("etcd", ServicePreparing, "Running pre state")
	}

	c.publishServiceSpec()

	if err := c.pull(); err != nil {
		return 0, nil, err
	}

	if err := c.mayStartEtcd(); err != nil {
		return 0, nil, err
	}

	p, err = c.Etcd().Start(c.launch.initial, c.launch.state)

	// The next start of a learner begins from scratch.
	if learner = c.markedLearner(); learner != 0 && err == nil {
		c.launch = nil
	}

	return learner, p, err
}

// publishServiceSpec shows what the member starts with. Of its arguments, the lab has only those of the config.
func (c *controlledEtcd) publishServiceSpec() {
	member := c.Config().EtcdMemberConfig()
	res := etcdres.NewServiceSpec()
	spec := res.TypedSpec()
	spec.Image = member.Image()

	for name, values := range member.ExtraArgs() {
		spec.Args = append(spec.Args, "--"+name+"="+strings.Join(values, ","))
	}

	slices.Sort(spec.Args)
	c.put(c.ctx, res)
}

func (c *controlledEtcd) pull() error {
	settings := c.etcdSettings()
	if settings == c.failedSettings && time.Now().Before(c.retryAt) {
		return errors.New("its image was not found")
	}

	switch err := c.pullFor("etcd", c.Config().EtcdMemberConfig().Image()); {
	case errors.Is(err, errGivenUp):
		c.failedSettings, c.retryAt = settings, time.Now().Add(failedServiceRetry)

		return c.pull()
	case err != nil:
		c.Services.Set("etcd", ServicePreparing, "Running pre state")

		return err
	default:
		return nil
	}
}

// decide fills the data directory if necessary, and returns how the member starts.
func (c *controlledEtcd) decide(ctx context.Context) (*etcdLaunch, error) {
	if id := c.markedLearner(); id != 0 {
		if err := c.forgetLearner(ctx, id); err != nil {
			c.setMembership(etcdres.MembershipPhaseJoining, id, err)

			return nil, err
		}
	}

	member := c.Etcd()
	launch := &etcdLaunch{}

	if !member.HasData() {
		c.etcd.mu.Lock()
		bootstrap, fromSnapshot, skipHash := c.etcd.bootstrap, c.etcd.fromSnapshot, c.etcd.skipHash
		c.etcd.bootstrap = false
		c.etcd.mu.Unlock()

		if !bootstrap {
			return c.join(ctx)
		}

		defer c.finishBootstrapRequest()

		if !fromSnapshot {
			launch = &etcdLaunch{initial: member.Name + "=" + member.PeerURL(), state: "new"}
		} else if err := c.recoverEtcd(ctx, skipHash); err != nil {
			c.recoveryError = fmt.Errorf("failed to recover etcd from the snapshot: %w", err)
			c.setMembership(etcdres.MembershipPhaseJoining, 0, c.recoveryError)

			return nil, c.recoveryError
		}
	}

	c.recoveryError = nil
	c.setMembership(etcdres.MembershipPhaseMember, 0, nil)

	return launch, nil
}

func (c *controlledEtcd) join(ctx context.Context) (*etcdLaunch, error) {
	if now := c.membership(); now.Phase != etcdres.MembershipPhaseJoining || now.MemberID != "" {
		c.setMembership(etcdres.MembershipPhaseJoining, 0, nil)
	}

	var (
		initial string
		id      uint64
	)

	err := c.mayStartEtcd()
	if err == nil {
		initial, id, err = c.joinEtcd(ctx)
	}

	if err != nil {
		if c.recoveryError != nil {
			err = fmt.Errorf("%w; %w", c.recoveryError, err)
		}

		c.setMembership(etcdres.MembershipPhaseJoining, 0, err)

		return nil, err
	}

	if err := os.MkdirAll(c.Etcd().DataDir, 0o700); err != nil {
		return nil, err
	}

	c.recoveryError = nil
	c.setMembership(etcdres.MembershipPhaseLearner, id, nil)

	return &etcdLaunch{initial: initial, state: "existing"}, writeFile(c.learnerMarker(), []byte(etcdres.FormatMemberID(id)+"\n"))
}

// forgetLearner removes an interrupted learner from the cluster and wipes its data, unless it has been promoted.
func (c *controlledEtcd) forgetLearner(ctx context.Context, id uint64) error {
	isVoter := false

	wires, err := c.EtcdPeers()
	if err == nil {
		isVoter, err = c.Etcd().RemoveUnlessVoter(ctx, id, wires)
	}

	switch {
	case err != nil:
		return fmt.Errorf("error getting state of the etcd learner %s: %w", etcdres.FormatMemberID(id), err)
	case isVoter:
		return os.Remove(c.learnerMarker())
	}

	c.machine.Note(EventEtcdLeave, "the interrupted learner %016x is removed, and its data too", id)

	return os.RemoveAll(c.Etcd().DataDir)
}

// restartOnChange stops the member, for runEtcd to start it again, once its settings differ. A learner is not restarted.
func (b *Boot) restartOnChange(ctx context.Context, settings string, p *process.Process) {
	for {
		change := b.changed.Wait()

		if b.etcdSettings() != settings && b.membership().Phase == etcdres.MembershipPhaseMember {
			b.machine.Note(EventEtcdRestart, "its settings have changed")
			b.etcd.restarts.Store(true)
			b.Services.Set("etcd", ServiceStopping, "Sending SIGTERM to task etcd")
			p.Stop(etcdStopTimeout)

			return
		}

		if !b.waitOn(ctx, change, time.Second) {
			return
		}
	}
}
