using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Node;
using ShardForge.Testing;
using ShardForge.Transactions;

namespace ShardForge.Tests.Cluster;

/// <summary>The events that a node notes about members, links and replicas, and the file that keeps them.</summary>
public sealed class NodeEventTests
{
    private ShardForgeCluster _node = null!;
    private EventHistory _history = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, NodeId = "a", ShardCount = 1 });
        _history = new(_node.Node.Client, "a");
    }

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Test]
    public void Each_loss_of_a_link_and_each_return_is_noted_once()
    {
        EventWatch watch = new(_history, "a");
        foreach (string change in "+b -b -b -c +b +b -b".Split(' '))
            watch.OnLink(change[1..], isConnected: change[0] == '+');
        Assert.That(Texts(_history), Is.EqualTo("Node a has lost its link to node b. Node a has lost its link to node c. "
            + "Node a reaches node b again. Node a has lost its link to node b."));
    }

    [Test]
    public void Each_step_in_the_life_of_a_member_is_noted_once_although_old_states_arrive_late()
    {
        EventWatch watch = new(_history, "a");
        ClusterState first = _node.Node.ClusterState, state = first;
        NodeInfo joined = first.Nodes[0] with { NodeId = "b", InstanceId = Guid.NewGuid(), OpenCounter = 1 };
        NodeInfo started = joined with { OpenCounter = 2 }, leaving = started with { IsLeaving = true };
        NodeInfo removed = leaving with { IsRemoved = true };
        watch.OnState(first);
        foreach (NodeInfo step in new[] { joined, started, leaving, removed, joined with { InstanceId = Guid.NewGuid() } })
        {
            watch.OnState(state = state with { Version = state.Version + 1, Nodes = [first.Nodes[0], step] });
            watch.OnState(first);
            watch.OnState(state = state with { Version = state.Version + 1 });
        }

        Assert.That(Texts(_history), Is.EqualTo("Node b has joined the cluster. Node b has started. Node b is leaving the cluster. "
            + "Node b was removed from the cluster. Node b has joined the cluster."));
        Assert.That(_history.GetNoted().Select(static each => each.Key), Is.Unique);
    }

    [Test]
    public void Replicas_and_splits_are_always_noted_and_a_leader_only_if_no_state_was_skipped([Values(1, 2)] int versions)
    {
        EventWatch watch = new(_history, "a");
        ClusterState state = _node.Node.ClusterState;
        ShardInfo shard = state.Shards[0];
        ShardInfo rebuilt = shard with
        {
            Group = shard.Group with { Replicas = [new(new(80), "a"), new(new(81), "b")] },
            PreferredLeader = new(81),
        };
        watch.OnState(state);
        watch.OnState(state with
        {
            Version = state.Version + (ulong)versions,
            Shards = [rebuilt, shard with { Shard = new(2), Slots = new(7, 9) }],
        });
        Assert.That(Texts(_history), Is.EqualTo(
            "Shard 1 has a new replica on node a. Shard 1 has a new replica on node b. Shard 1 has left node a. "
            + (versions == 1 ? "Node b is to lead shard 1. " : "") + "A split has made shard 2, with the slots 7 to 9."));
    }

    [Test]
    public async Task New_events_are_saved_each_minute_also_after_a_failure_and_not_after_the_stop()
    {
        FaultyFileSystem files = new();
        files.CreateDirectory("/data");
        FakeTimeProvider time = new();
        await using (NotedEventFile file = new(_history, files, "/data", time))
        {
            _history.Note(key: null, EventHistory.Node, "One.");
            time.Advance(TimeSpan.FromMinutes(1));
            long operations = files.OperationCount;
            time.Advance(TimeSpan.FromMinutes(1));
            Assert.That(files.OperationCount, Is.EqualTo(operations));

            _history.Note(key: null, EventHistory.Node, "Two.");
            files.FailWhen(static _ => true);
            file.Save();
            files.FailNothing();
            time.Advance(TimeSpan.FromMinutes(1));
        }

        _history.Note(key: null, EventHistory.Node, "Late.");
        time.Advance(TimeSpan.FromMinutes(1));
        Assert.That(await LoadAsync(files), Is.EqualTo("One. Two."));
    }

    [Test]
    public async Task A_corrupt_event_file_is_ignored_and_replaced()
    {
        InMemoryFileSystem files = new();
        files.CreateDirectory("/data");
        using (IFile torn = files.Open("/data/events", FileOpenMode.CreateNew))
            torn.Write(new byte[40], offset: 0);
        await using NotedEventFile file = new(_history, files, "/data", new FakeTimeProvider());
        _history.Note(key: null, EventHistory.Node, "One.");
        file.Save();
        Assert.That(await LoadAsync(files), Is.EqualTo("One."));
    }

    private static string Texts(EventHistory history) => string.Join(' ', history.GetNoted().Select(static each => each.Event.Text));

    private async Task<string> LoadAsync(IFileSystem files)
    {
        EventHistory later = new(_node.Node.Client, "a");
        await using NotedEventFile file = new(later, files, "/data", new FakeTimeProvider());
        return Texts(later);
    }
}
