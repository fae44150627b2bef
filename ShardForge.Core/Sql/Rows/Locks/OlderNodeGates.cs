using System.Buffers;
using System.Collections.Concurrent;
using ShardForge.Metadata;
using ShardForge.Network;
using ShardForge.Sql.Rows.Encodings;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>Translates between table locks and the gates by which nodes of feature level 3 hold back the writers of a table.</summary>
/// <remarks><code>
/// request   | step | id high | id low | owner high | owner low | commit timestamp | table … |      each as an integer of a key
/// answer    | 1 if writers are left, else 0 |
/// </code></remarks>
internal sealed class OlderNodeGates(NodeTableLocks local, PeerBroadcast peers) : IPeerRequestHandler
{
    private const long Watch = 1, Close = 2, Open = 3;

    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(10);

    // The gate that each local session has closed on the older nodes. A gate's tables cannot change, so a change replaces the gate.
    private readonly ConcurrentDictionary<OperationId, (long Version, long[] Tables)> _closed = new();
    private long _version;

    /// <returns>Whether the older nodes have no writers left on the tables from which the session excludes writers.</returns>
    public async Task<bool> TellAsync(StrongLockMessage message)
    {
        long[] tables = [.. message.Held.Concat(message.Pending is { Step: not StrongLockStep.Watch } pending ? [pending.Lock] : [])
            .Where(static each => each.Kind == LockTargetKind.Relation && each.Mode.KeepsWritersOut())
            .Select(static each => each.Id).Distinct()];
        bool hadGate = _closed.TryGetValue(message.Session, out (long Version, long[] Tables) before);
        if (hadGate && message.Version < before.Version)
            return false;
        bool isKept = hadGate && before.Tables.AsSpan().SequenceEqual(tables);
        (long Version, long[] Tables) gate = isKept ? before : (message.Version, tables);
        bool hasWriters = false;
        if (tables.Length == 0)
            _closed.TryRemove(message.Session, out _);
        else
            hasWriters = await SendAsync(Close, message.Session, _closed[message.Session] = gate).ConfigureAwait(false);
        if (hadGate && !isKept)
            await SendAsync(Open, message.Session, before).ConfigureAwait(false);
        if (hasWriters && message.Pending?.Step == StrongLockStep.Wait)
            await Task.Delay(s_pause).ConfigureAwait(false);
        return !hasWriters;
    }

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        long[] numbers = Decode(request.Payload.Span);
        if (numbers is not [Watch or Close or Open, _, _, _, _, _, ..])
            throw new InvalidDataException("A table gate request from another node has a format that this version does not support.");

        // Each table gets its own pseudo-session, because a session can wait for only one lock at a time.
        bool hasWriters = false;
        foreach (long table in numbers[6..])
        {
            TableLock wanted = new(table, TableLockMode.ShareRowExclusive);
            StrongLockMessage message = new(unchecked((ulong)(numbers[1] + table)), unchecked((ulong)numbers[2]), ProcessId: 0,
                Interlocked.Increment(ref _version), Held: [], numbers[0] == Open ? null
                : new StrongLockRequest(wanted, Ticket: 1, HeldModes: 0, numbers[0] == Close ? StrongLockStep.Claim
                    : StrongLockStep.Watch));

            // The older node may commit without a reservation here, so its end counts as a release in any case.
            if (numbers is [Open, _, _, _, _, not 0, ..])
                await local.AnswerAsync(message with { Held = [wanted] }).ConfigureAwait(false);
            hasWriters |= !await local.AnswerAsync(message with { Version = Interlocked.Increment(ref _version) }).ConfigureAwait(false);
        }

        return PeerReply.Copy([hasWriters ? (byte)1 : (byte)0]);
    }

    private async Task<bool> SendAsync(long step, OperationId session, (long Version, long[] Tables) gate)
    {
        ArrayBufferWriter<byte> bytes = new();
        (long high, long low) = unchecked(((long)session.High, (long)session.Low));
        long[] numbers = [step, unchecked(high + gate.Version), low, high, low, 0, .. gate.Tables];
        foreach (long number in numbers)
            KeyEncoding.AppendInteger(bytes, number);
        byte[]?[] answers = await peers
            .AskAsync(PeerService.TableGates, bytes.WrittenSpan.ToArray(), static node => node == FeatureLevels.Namespaces)
            .ConfigureAwait(false);
        return Array.Exists(answers, static answer => answer is [1]);
    }

    private static long[] Decode(ReadOnlySpan<byte> bytes)
    {
        List<long> numbers = [];
        while (!bytes.IsEmpty)
            numbers.Add(KeyEncoding.ReadInteger(ref bytes));
        return [.. numbers];
    }
}
