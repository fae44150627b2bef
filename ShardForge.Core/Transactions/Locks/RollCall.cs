using System.Buffers;
using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Network;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;

namespace ShardForge.Transactions.Locks;

/// <summary>What a <see cref="RollCall"/> asks about. The numbers are on the wire.</summary>
internal enum RollCallTopic : byte
{
    RowLocks = 0,
    KeyLocks = 1,
    OpenTransactions = 2,
    TableLocks = 3,

    /// <summary>From feature level 8: the node drops the numbers that it has drawn from a sequence (R291).</summary>
    Numbers = 4,
}

/// <summary>Asks the other nodes about their locks, and ends the lease of each that does not answer (R102). Thread-safe.</summary>
/// <remarks>
/// This is the only place that takes a node for dead as far as locks go. Its times decide how long others wait and how soon a pause costs
/// transactions, but never whether a commit is safe. A node that is not reached directly is asked through the others.
/// <code>
/// request | node? | run 8, or zero for any | topic 1 | question |
/// answer  | 1 | answer |        or nothing, if that process was not reached
/// </code>
/// </remarks>
internal sealed class RollCall(NodeLockLease lease, PeerNetwork network, Func<ClusterState> state, CancellationToken stopping)
    : IPeerRequestHandler
{
    private static readonly TimeSpan s_answerLimit = TimeSpan.FromSeconds(2), s_pause = TimeSpan.FromMilliseconds(50);

    // A node keeps its lease until it has been silent for the first time, and asked for the second. If it is this process that was
    // paused, all others seem silent, and the second time lets the links come back.
    private static readonly TimeSpan s_silenceMax = TimeSpan.FromSeconds(1), s_askedMin = TimeSpan.FromMilliseconds(200);

    private readonly Func<byte[], Task<byte[]>>?[] _handlers = new Func<byte[], Task<byte[]>>?[(int)RollCallTopic.Numbers + 1];

    public void Register(RollCallTopic topic, Func<byte[], Task<byte[]>> answer) => _handlers[(int)topic] = answer;

    /// <summary>Asks each node once, and returns the answers that have arrived. It ends no lease.</summary>
    public async Task<List<byte[]>> AskOnceAsync(RollCallTopic topic, Lazy<byte[]> question) =>
        [.. (await AskEachAsync(FindTargets(), topic, question, isRepeated: false).ConfigureAwait(false)).OfType<byte[]>()];

    /// <summary>Returns when every other lease that began before the call has either answered or ended.</summary>
    /// <exception cref="ShardUnavailableException">The metadata group did not answer in time.</exception>
    public async Task<List<byte[]>> AskAllAsync(RollCallTopic topic, Lazy<byte[]> question)
    {
        long begun = Stopwatch.GetTimestamp();
        List<byte[]> answers = [];
        Dictionary<LockLease, int> failures = [];
        HashSet<LockLease> answered = [];
        for (LockLease[] asked = FindTargets(); ;)
        {
            byte[]?[] replies = await AskEachAsync(asked, topic, question, isRepeated: failures.Count > 0).ConfigureAwait(false);
            foreach ((LockLease target, byte[]? reply) in asked.Zip(replies))
            {
                if (reply is null)
                    failures[target] = failures.GetValueOrDefault(target) + 1;
                else if (answered.Add(target))
                    answers.Add(reply);
            }

            if (asked.Where(each => each.Number > 0 && !answered.Contains(each) && IsGone(each, failures[each], begun)).ToArray()
                is [_, ..] gone)
            {
                await lease.EndAsync(gone).ConfigureAwait(false);
            }

            asked = [.. (await lease.RefreshAsync().ConfigureAwait(false)).Live.Where(each => !IsOwn(each) && !answered.Contains(each))];
            if (asked.Length == 0)
                return answers;
            if (Array.TrueForAll(asked, failures.ContainsKey))
                await Task.Delay(s_pause, stopping).ConfigureAwait(false);
        }
    }

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Peer.Purpose != HandshakePurpose.Link)
            return PeerReply.Empty;
        byte[] message = request.Payload.ToArray();
        ShardReader reader = new(message);
        (string? node, ulong run, int topic) = (reader.OptionalText(), reader.UInt64(), reader.Byte());
        byte[] question = message[^reader.BytesLeft..];
        if (node is null || topic >= _handlers.Length)
            throw new InvalidDataException($"A roll call from {request.From} names no node, or has the unknown topic {topic}.");
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        byte[]? answer = node != lease.NodeId ? await SendAsync(node, message).ConfigureAwait(false)
            : (run == 0 || run == lease.Run) && _handlers[topic] is { } handler ? await handler(question).ConfigureAwait(false) : null;
        return answer is null ? PeerReply.Empty : PeerReply.Copy([1, .. answer]);
    }

    private bool IsOwn(LockLease other) => other.NodeId == lease.NodeId && other.Run == lease.Run;

    private bool IsGone(LockLease silent, int failures, long begun) => silent.NodeId == lease.NodeId
        || (failures > 1 && Stopwatch.GetElapsedTime(begun) is var asked && asked >= s_askedMin
            && (asked >= s_silenceMax || (network.LastHeard(silent.NodeId) is not 0 and long heard
                && Stopwatch.GetElapsedTime(heard) >= s_silenceMax)));

    // A connected node without a known lease is asked too. It may have just begun one, or hold locks from before the upgrade was finished.
    private LockLease[] FindTargets()
    {
        IReadOnlyList<LockLease> live = lease.All.Live;
        return [.. live.Where(each => !IsOwn(each)), .. FindConnected().Where(node => !live.Any(each => each.NodeId == node))
            .Select(static node => new LockLease(Number: 0, node, Run: 0))];
    }

    private IEnumerable<string> FindConnected() => state().NodesExcept(lease.NodeId).Select(static node => node.NodeId)
        .Where(network.IsConnected);

    private Task<byte[]?[]> AskEachAsync(LockLease[] targets, RollCallTopic topic, Lazy<byte[]> question, bool isRepeated) =>
        Task.WhenAll(targets.Select(target => AskAsync(target, topic, question, isRepeated)));

    private async Task<byte[]?> AskAsync(LockLease target, RollCallTopic topic, Lazy<byte[]> question, bool isRepeated)
    {
        if (target.NodeId == lease.NodeId)
            return null;
        ArrayBufferWriter<byte> bytes = new();
        ShardWriter writer = new(bytes);
        writer.OptionalText(target.NodeId);
        writer.UInt64(target.Run);
        writer.Byte((byte)topic);
        byte[] message = [.. bytes.WrittenSpan, .. question.Value];
        if (!isRepeated && network.IsConnected(target.NodeId))
            return await SendAsync(target.NodeId, message).ConfigureAwait(false);
        IEnumerable<string> ways = FindConnected().Union([target.NodeId], StringComparer.Ordinal);
        await foreach (Task<byte[]?> sent in Task.WhenEach(ways.Select(node => SendAsync(node, message))).ConfigureAwait(false))
        {
            if (await sent.ConfigureAwait(false) is { } answer)
                return answer;
        }

        return null;
    }

    private async Task<byte[]?> SendAsync(string node, byte[] message)
    {
        if (!network.IsConnected(node))
            return null;
        using RoundTripCounter.Trip trip = RoundTripCounter.Begin();
        try
        {
            using PeerBuffer answer = await network
                .SendAsync(node, PeerService.RollCall, message, PeerPriority.Request, s_answerLimit, stopping).ConfigureAwait(false);
            return answer.Span is [1, ..] ? answer.Span[1..].ToArray() : null;
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            return null;
        }
    }
}
