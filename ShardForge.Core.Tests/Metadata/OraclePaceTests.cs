using ShardForge.Metadata;
using ShardForge.Metadata.Messages;
using ShardForge.Metadata.Timestamps;
using ShardForge.Replication.Locks;

namespace ShardForge.Tests.Metadata;

[Parallelizable(ParallelScope.All)]
internal sealed class OraclePaceTests
{
    private static readonly TimeSpan s_roundTrip = TimeSpan.FromMicroseconds(200), s_second = TimeSpan.FromSeconds(1);

    [TestCase(27, 1)]
    [TestCase(50, 1)]
    [TestCase(100, 4)]
    public void Busy_nodes_together_ask_at_the_rate_of_the_oracle(int nodes, int cpus) =>
        Assert.That(CountRequests(nodes, busy: nodes, cpus), Is.EqualTo(6_250 * cpus).Within(20).Percent);

    [TestCase(3, 3)]
    [TestCase(6, 6)]
    [TestCase(100, 1)]
    public void A_small_cluster_or_a_few_busy_nodes_never_pause(int nodes, int busy) =>
        Assert.That(CountRequests(nodes, busy, cpus: 1), Is.EqualTo(busy * (s_second / s_roundTrip)));

    [Test]
    public void Removed_nodes_do_not_make_a_cluster_large()
    {
        ClusterState state = States.Formation(9);
        state = state with { Nodes = [.. state.Nodes.Select(static (node, i) => node with { IsRemoved = i >= 3 })] };
        Assert.That(state.MemberCount, Is.EqualTo(3));
    }

    [Test]
    public async Task A_node_pauses_only_while_the_answers_ask_for_it()
    {
        await using MetadataParts node = new(4, States.Formation(4));
        node.Client.AllowTimestamps();
        foreach (int pause in (int[])[3, 0])
        {
            Task<Timestamp?> asking = node.Client.RequestAsync(1, default, node.Stop).AsTask();
            await node.AnswerAsync(new TimestampsAnswer(new(9)) { PauseMilliseconds = pause, Leases = LockLeases.None.Begin("n1", 1) });
            Assert.That(await asking, Is.EqualTo(new Timestamp(9)));
            Assert.That((node.Client.Rest, node.Client.Leases.Version), Is.EqualTo((TimeSpan.FromMilliseconds(pause), 1UL)));
        }
    }

    // Each busy node asks again as soon as it may, for one second.
    private static int CountRequests(int nodes, int busy, int cpus)
    {
        OraclePace pace = new(cpus);
        PriorityQueue<int, TimeSpan> next = new(Enumerable.Range(0, busy).Select(static node => (node, TimeSpan.FromMicroseconds(node))));
        int count = 0;
        for (; next.TryDequeue(out int node, out TimeSpan now) && now < s_second; count++)
            next.Enqueue(node, now + s_roundTrip + TimeSpan.FromMilliseconds(pace.Book(now, nodes)));
        return count;
    }
}
