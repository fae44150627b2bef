namespace ShardForge.Tests.Consensus;

/// <summary>Runs the conformance suite on DotNext groups.</summary>
internal sealed class DotNextGroupConformanceTests : RaftGroupConformance
{
    protected override async ValueTask<RaftGroupHarness> CreateAsync(int count) =>
        await DotNextHarness.CreateAsync(count, preferredLeader: 0);

    protected override async ValueTask<RaftGroupHarness> CreateSteadyAsync(int count) => await DotNextHarness.CreateSteadyAsync(count);
}

/// <summary>Runs the conformance suite on DotNext groups with the real peer network and node log.</summary>
internal sealed class NetworkedRaftGroupConformanceTests : RaftGroupConformance
{
    protected override ValueTask<RaftGroupHarness> CreateAsync(int count) => NetworkedHarness.CreateAsync(count);

    protected override ValueTask<RaftGroupHarness> CreateSteadyAsync(int count) =>
        NetworkedHarness.CreateAsync(count, RaftGroupHarness.SteadySlack);
}
