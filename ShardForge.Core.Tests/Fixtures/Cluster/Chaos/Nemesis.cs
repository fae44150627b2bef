using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>Injects random faults that the cluster must survive. A majority of every shard always keeps its disks.</summary>
/// <param name="cluster">The cluster.</param>
/// <param name="clocks">The clocks of all nodes.</param>
/// <param name="kinds">The kinds of fault to inject.</param>
/// <param name="random">The seeded source of all choices.</param>
/// <param name="goOn">Waits until the clients have completed the given number of further calls.</param>
/// <param name="note">Receives a description of each fault.</param>
internal sealed class Nemesis(
    ShardForgeTestCluster cluster, JumpingTime[] clocks, FaultKinds kinds, Random random, Func<int, Task> goOn, Action<string> note)
{
    /// <summary>The timeout that detects a hang, set far above what a busy machine needs.</summary>
    private static readonly TimeSpan s_stepLimit = TimeSpan.FromSeconds(120);

    private static readonly TimeSpan[] s_wallJumps = [TimeSpan.FromMilliseconds(30), TimeSpan.FromSeconds(5), TimeSpan.FromMinutes(20), TimeSpan.FromDays(1)];
    private static readonly TimeSpan[] s_monotonicJumps = [TimeSpan.FromMilliseconds(700), TimeSpan.FromSeconds(3), TimeSpan.FromSeconds(15)];

    // The indexes of the member nodes, whether they are running or not.
    private readonly List<int> _members = [.. Enumerable.Range(0, cluster.Count)];
    private volatile int[] _nodes = [.. Enumerable.Range(0, cluster.Count)], _well = [.. Enumerable.Range(0, cluster.Count)];

    /// <summary>The nodes that clients may call.</summary>
    public int[] Nodes => _nodes;

    /// <summary>The nodes that clients may call and that no fault affects at the moment.</summary>
    public int[] Well => _well;

    public async Task StrikeAsync()
    {
        Func<int, Task>[] possible = [.. PossibleKinds()];
        int node = _members[random.Next(_members.Count)];
        // Sometimes a clock also jumps just before another fault.
        if (kinds.HasFlag(FaultKinds.Clocks) && random.Next(3) == 0)
            await JumpAsync(_members[random.Next(_members.Count)]);
        await possible[random.Next(possible.Length)](node);
    }

    private IEnumerable<Func<int, Task>> PossibleKinds()
    {
        if (kinds.HasFlag(FaultKinds.NodeFailures))
        {
            yield return node => EndAsync(node, "kill", cluster.KillAsync);
            yield return node => EndAsync(node, "power cut", cluster.PowerCutAsync);
            yield return StopAsync;
            yield return EndAllAsync;
        }

        if (kinds.HasFlag(FaultKinds.Links))
        {
            yield return PartitionAsync;
            yield return BlockAsync;
        }

        if (kinds.HasFlag(FaultKinds.Pauses))
            yield return PauseAsync;
        if (kinds.HasFlag(FaultKinds.Clocks))
            yield return JumpAsync;
        if (kinds.HasFlag(FaultKinds.LeadershipTransfers))
            yield return HandOverAsync;
    }

    private async Task EndAsync(int node, string how, Func<int, Task> end)
    {
        bool goesOn = await CanGoOnWithoutAsync(node);
        using Harm harm = Begin($"{how} {node}", node);
        await end(node).WaitAsync(s_stepLimit);
        if (goesOn)
            await goOn(random.Next(5, 40));
        await cluster.RestartAsync(node).WaitAsync(s_stepLimit);
    }

    private async Task StopAsync(int node)
    {
        TimeSpan delay = kinds.HasFlag(FaultKinds.Links) ? TimeSpan.FromMilliseconds(random.Next(1, 12)) : TimeSpan.Zero;
        bool goesOn = await CanGoOnWithoutAsync(node);
        using Harm harm = Begin($"delay {delay.TotalMilliseconds} ms and stop {node}", node);
        cluster.DelayLinks(delay);
        await cluster.StopAsync(node).WaitAsync(s_stepLimit);
        if (goesOn)
            await goOn(random.Next(5, 40));
        cluster.Heal();
        await cluster.RestartAsync(node).WaitAsync(s_stepLimit);
    }

    // A group of two replicas cannot lose either one, so wait until the replicas for newly joined nodes are in place.
    private async Task<bool> CanGoOnWithoutAsync(int node)
    {
        if (_members.Count < 3)
            return false;
        await UntilReplicatedAsync(_members.First(other => other != node));
        return true;
    }

    private Task UntilReplicatedAsync(int observer) =>
        UntilAsync(() => Groups(observer).All(static group => group.Replicas.Count >= 3), s_stepLimit, "three replicas of everything");

    private async Task EndAllAsync(int node)
    {
        using Harm harm = Begin("end of all", [.. _members]);
        await Task.WhenAll(_members.Select(it => it == node ? cluster.KillAsync(it) : cluster.PowerCutAsync(it))).WaitAsync(s_stepLimit);
        await Task.WhenAll(_members.Select(it => cluster.RestartAsync(it))).WaitAsync(s_stepLimit);
    }

    private async Task PartitionAsync(int node)
    {
        using Harm harm = Begin($"partition {node}", node);
        cluster.Partition([node]);
        await goOn(random.Next(5, 40));
        cluster.Heal();
    }

    private async Task PauseAsync(int node)
    {
        bool goesOn = await CanGoOnWithoutAsync(node);
        using Harm harm = Begin($"pause {node}", node);
        await cluster.PauseAsync(node).WaitAsync(s_stepLimit);
        await (goesOn ? goOn(random.Next(5, 40)) : Task.Delay(random.Next(100, 1_500)));
        await cluster.ResumeAsync(node);
    }

    private async Task BlockAsync(int node)
    {
        int other = _members[(_members.IndexOf(node) + random.Next(1, _members.Count)) % _members.Count];
        using Harm harm = Begin($"block {node} to {other}", node);
        cluster.BlockLink(node, other);
        await goOn(random.Next(5, 40));
        cluster.Heal();
    }

    private async Task JumpAsync(int node)
    {
        bool all = random.Next(4) == 0, isMonotonic = random.Next(3) == 0;
        TimeSpan by = isMonotonic
            ? s_monotonicJumps[random.Next(s_monotonicJumps.Length)]
            : s_wallJumps[random.Next(s_wallJumps.Length)] * ((random.Next(2) * 2) - 1);
        note($"{(isMonotonic ? "monotonic" : "wall")} clock of {(all ? "all" : node)} by {by.TotalSeconds:0.##} s");
        foreach (JumpingTime clock in all ? clocks : [clocks[node]])
        {
            if (isMonotonic)
                clock.JumpMonotonic(by);
            else
                clock.JumpWall(by);
        }

        await goOn(random.Next(1, 10));
    }

    private async Task HandOverAsync(int node)
    {
        note($"hand over of {node}");
        await cluster[node].Node.TransferLeadershipAsync().WaitAsync(s_stepLimit);
        await goOn(random.Next(1, 20));
    }

    private IEnumerable<ShardGroupStatus> Groups(int node) =>
        cluster[node].GetStatus() is var status ? status.Shards.Append(status.Metadata!) : [];

    private Harm Begin(string what, params int[] nodes)
    {
        note(what);
        _well = [.. _members.Except(nodes)];
        return new Harm(this);
    }

    /// <summary>The scope of a fault on a node. Disposing it marks all members as healthy again.</summary>
    private readonly struct Harm(Nemesis nemesis) : IDisposable
    {
        public void Dispose() => nemesis._well = nemesis._nodes = [.. nemesis._members];
    }
}
