using NUnit.Framework;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Tests.Metadata;

/// <summary>
/// Text scenarios of placement while nodes are down. They show the steps that the planner records, those that the groups' leaders execute,
/// and those that wait.
/// </summary>
/// <remarks><code>
/// cluster NODES SHARDS FACTOR     nodes n1, n2, …
/// down NODE | up NODE | join NODE | wipe NODE
/// remove NODE                     as RemoveNodeAsync does: refused with a reason, or recorded
/// leave NODE                      recorded without a look
/// record                          the planner's steps, which nobody carries out yet
/// settle                          steps are recorded and carried out until none is left
/// group → members of each, a node that is down with !, one whose data is lost with ?
/// </code>
/// After each change of a group: it has a majority that is up, if it had one before.
/// </remarks>
[Parallelizable(ParallelScope.All)]
internal sealed class PlacementScenarioTests
{
    private const string FileName = "placement.txt";

    private static IEnumerable<TestCaseData> Scenarios() => TextScenarios.Load(FileName);

    [TestCaseSource(nameof(Scenarios))]
    public void A_scenario_produces_its_recorded_output(string input, string expected) =>
        TextScenarios.Check(FileName, TestContext.CurrentContext.Test.Name, input, expected, static lines =>
        {
            World world = new();
            return string.Join('\n', lines.Select(line => $"{line} → {world.Run(line.Split(' '))}"));
        });

    [Test]
    public void Node_losses_at_any_time_cost_no_majority_and_leave_no_step_pending([Range(1, 60)] int seed)
    {
        Random random = new(seed);
        World world = new();
        int last = random.Next(3, 6);
        world.Run(["cluster", $"{last}", $"{random.Next(1, 7)}", "3"]);
        List<string> done = [];
        for (int i = 0; i < 60; i++)
        {
            string node = $"n{random.Next(1, last + 1)}";
            string line = random.Next(10) switch
            {
                0 when last < 8 => $"join n{++last}",
                1 or 2 => $"down {node}",
                3 or 4 => $"up {node}",
                5 => $"remove {node}",
                6 when world.CanLose(node) => $"wipe {node}",
                7 when world.ActiveCount > 1 => $"leave {node}",
                8 => "settle",
                _ => "record",
            };
            done.Add(line);
            world.Run(line.Split(' '));
        }

        for (int i = 1; i <= last; i++)
            world.Run(["up", $"n{i}"]);
        string end = world.Run(["settle"]);
        Assert.That(end, Does.Not.Contain("?").And.Not.Contain("removed"), $"seed {seed}: {string.Join("; ", done)}");
        Assert.That(world.IsAsItShouldBe, Is.True, $"seed {seed}: {string.Join("; ", done)} → {end}");
    }

    private sealed class World
    {
        private readonly HashSet<string> _down = [];
        private readonly Dictionary<ShardId, List<RaftMember>> _members = [];       // as the groups themselves have them
        private readonly List<string> _done = [];
        private MetadataImage _image = null!;

        private ClusterState State => _image.State;

        private IEnumerable<ShardId> Groups => State.Shards.Select(static shard => shard.Shard).Prepend(ShardId.Metadata);

        public string Run(string[] words)
        {
            string? said = null;
            switch (words[0])
            {
                case "cluster":
                    _image = MetadataImage.OfFormation(
                        States.Formation(int.Parse(words[1]), int.Parse(words[2]), int.Parse(words[3]), isNew: true));
                    foreach (ShardId group in Groups)
                        _members.Add(group, [.. State.FindGroup(group)!.Replicas]);
                    break;
                case "down":
                    _down.Add(words[1]);
                    break;
                case "up":
                    _down.Remove(words[1]);
                    break;
                case "join":
                    Apply(new RegisterNodeCommand(words[1], "a", new Guid(words[1][1], 7, 0, new byte[8]), 1, 1));
                    break;
                case "wipe":
                    Apply(new ReplaceNodeCommand(words[1], "a", State.FindNode(words[1])!.InstanceId, new Guid(words[1][1], 8, 0, new byte[8]), 1, 1));
                    break;
                case "remove" when !_down.Contains(words[1]) && RemovalCheck.Find(State, words[1], IsUp) is { Count: > 0 } stuck:
                    said = PlacementWaits.DescribeRefusal(State, words[1], stuck, IsUp);
                    break;
                case "remove" or "leave":
                    Apply(new LeaveNodeCommand(words[1]));
                    break;
                case "record":
                    Record();
                    said = string.Join(
                        ", ", Groups.Where(group => State.FindGroup(group)!.Change is not null).Select(group => $"{group}: "
                        + $"{Show(State.FindGroup(group)!.Change!)}"));
                    break;
                case "settle":
                    _done.Clear();
                    for (int round = 0; Record() | CarryOut(); round++)
                        Assert.That(round, Is.LessThan(200), "It does not settle.");
                    string steps = _done.Count == 0 ? "nothing" : string.Join(
                        ", ", _done.GroupBy(static step => step.Split(' ')[0]).Select(static group => $"{group.Key} "
                        + $"{string.Join(' ', group.Select(static step => step.Split(' ')[1]))}"));
                    said = string.Join(" | ", PlacementWaits.Describe(State, IsUp).Prepend(steps));
                    break;
                default:
                    throw new ArgumentException(words[0]);
            }

            return said is null || words[0] == "settle" ? $"{(said is null ? "" : $"{said} | ")}{Describe()}" : said;
        }

        public int ActiveCount => State.Nodes.Count(static node => node.IsActive);

        /// <summary>Whether no node is leaving, and the metadata and the groups agree on the right number of members.</summary>
        public bool IsAsItShouldBe => !State.Nodes.Any(static node => node.IsLeaving)
            && State.Shards.All(shard => shard.Group.Replicas.Count == Placement.FactorOf(shard.Slots, Math.Min(3, ActiveCount), ActiveCount))
            && Groups.All(group => _members[group].ToHashSet().SetEquals(State.FindGroup(group)!.Replicas));

        /// <summary>Whether every group keeps a majority with its data if a node's disk is lost.</summary>
        public bool CanLose(string node) =>
            _members.Values.All(members => PlacementPlanner.HasMajority(State, members, other => other != node));

        private bool IsUp(string node) => !_down.Contains(node);

        private void Apply(MetadataCommand command) => _image = _image.Apply(command, out _);

        private bool Record()
        {
            ulong before = State.Version;
            foreach (MetadataCommand step in PlacementPlanner.Plan(State, IsUp, changesMax: 4))
                Apply(step);
            return State.Version != before;
        }

        private bool CarryOut()
        {
            bool any = false;
            foreach (ShardId shard in Groups.ToArray())
            {
                GroupInfo group = State.FindGroup(shard)!;
                if (PlacementPlanner.CancelHopeless(State, shard, group) is { } hopeless)
                    Apply(hopeless);
                if (!PlacementPlanner.HasMajority(State, _members[shard], IsUp))
                    continue;           // nobody leads it
                switch (GroupSteps.Next(State, shard, State.FindGroup(shard)!, _members[shard], LeaderOf(shard), IsUp))
                {
                    case ApplyChangeStep { Change: { Kind: MemberChange.Add } change } when !IsUp(change.Replica.NodeId):
                        Apply(new CancelAddCommand(shard, change.Replica.Replica));
                        break;
                    case ApplyChangeStep { Change: var change }:
                        Change(shard, change);
                        Apply(
                            change.Kind == MemberChange.Add ? new EndAddCommand(shard, change.Replica.Replica)
                            : new EndChangeCommand(shard, change.Replica.Replica));
                        break;
                    case RemoveMemberStep { Member: var member }:
                        Change(shard, new ReplicaChange(MemberChange.Remove, member));
                        break;
                    case RecordStep { Command: var command }:
                        Apply(command);
                        break;
                    default:
                        continue;
                }

                any = true;
            }

            return any;
        }

        /// <summary>Prefers a replica that is up and not being removed, because leadership is transferred before a leader leaves.</summary>
        private ReplicaId LeaderOf(ShardId shard) => _members[shard].Where(member => IsUp(member.NodeId) && !IsLost(member))
            .OrderBy(member => State.FindGroup(shard)!.Change?.Replica.Replica == member.Replica ? 1 : 0).First().Replica;

        private void Change(ShardId shard, ReplicaChange change)
        {
            List<RaftMember> members = _members[shard];
            bool hadMajority = PlacementPlanner.HasMajority(State, members, IsUp);
            if (change.Kind == MemberChange.Add)
                members.Add(change.Replica);
            else if (!members.Remove(change.Replica))
                return;
            _done.Add($"{shard}: {Show(change)}");
            Assert.That(
                hadMajority && PlacementPlanner.HasMajority(State, members, IsUp), Is.True, $"{shard} after {Show(change)}: {Describe()}");
        }

        private static string Show(ReplicaChange change) => $"{(change.Kind == MemberChange.Add ? '+' : '-')}{change.Replica.NodeId}";

        private string Describe() => string.Join(
            "; ", Groups.Select(group => $"{group}: {string.Join(' ', _members[group].Select(ShowMember).Order(StringComparer.Ordinal))}"));

        private string ShowMember(RaftMember member) =>
            $"{member.NodeId}{(_down.Contains(member.NodeId) ? "!" : "")}{(IsLost(member) ? "?" : "")}";

        private bool IsLost(RaftMember member) => member.Replica.Value < State.FindNode(member.NodeId)!.FirstReplica.Value;
    }
}
