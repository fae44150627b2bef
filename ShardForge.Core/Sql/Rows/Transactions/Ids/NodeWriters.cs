using ShardForge.Sql.Rows.Locks;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Transactions.Ids;

/// <summary>One node's part of a snapshot.</summary>
/// <param name="Writers">The stand-in ids of the writers that were open at the snapshot, or null if the node no longer knows them.</param>
/// <param name="Owners">The open transactions that have a row.</param>
internal sealed record WritersReport(ulong[]? Writers, Guid[] Owners);

/// <summary>Tells which transactions of this node were writing at a timestamp without having asked for an id. Thread-safe.</summary>
/// <remarks>
/// In PostgreSQL every writer has an id, and holds back <c>xmin</c>. Here such a transaction stores nothing, and gets a stand-in id when a
/// snapshot first sees it. That id is above every earlier snapshot, so <c>xmin</c> does not go back. A writer may commit between a
/// statement's timestamp and its question, so the latest commits are remembered too.
/// </remarks>
internal sealed class NodeWriters(NodeTableLocks locks)
{
    private const int CommitsKept = 8_192;

    // Writers take the gate when they end, so a report visits the sessions outside it. Reports take turns under a lock of their own.
    private readonly Lock _gate = new(), _reporting = new();
    private readonly HashSet<OperationId> _owners = [];
    private Dictionary<OperationId, Timestamp> _standIns = [];
    private (Timestamp StandIn, Timestamp Committed)[]? _commits;
    private int _next;
    private Timestamp _lastAsked, _forgotten;

    /// <summary>Notes that a transaction is getting an id. It needs no stand-in, unless it has one already.</summary>
    public void NoteOwner(ClientTransaction transaction)
    {
        lock (_gate)
            _owners.Add(transaction.Id);
    }

    /// <summary>Undoes <see cref="NoteOwner"/> for a transaction that has not got its id.</summary>
    public void ForgetOwner(ClientTransaction transaction)
    {
        lock (_gate)
            _owners.Remove(transaction.Id);
    }

    /// <summary>Notes the end of a transaction that has written or has an id. The caller still holds its table locks.</summary>
    public void NoteEnded(ClientTransaction transaction, bool hasWritten)
    {
        lock (_gate)
        {
            Timestamp standIn = StandInOf(transaction);
            _standIns.Remove(transaction.Id);
            _owners.Remove(transaction.Id);
            if (!hasWritten || standIn.IsZero || transaction.Committed is not { } committed)
                return;
            _commits ??= new (Timestamp, Timestamp)[CommitsKept];
            _forgotten = Timestamp.Later(_forgotten, _commits[_next].Committed);
            (_commits[_next], _next) = ((standIn, committed), (_next + 1) % CommitsKept);
        }
    }

    /// <remarks>A writer that has ended before its session is visited is among the commits. One that ends later counts as open.</remarks>
    public WritersReport Report(Timestamp at)
    {
        lock (_reporting)
            return Report(at, [.. locks.Sessions.Select(FindWriter).OfType<ClientTransaction>()]);
    }

    private WritersReport Report(Timestamp at, ClientTransaction[] open)
    {
        lock (_gate)
        {
            _standIns = open.Select(each => (each.Id, StandIn: StandInOf(each))).Where(static each => !each.StandIn.IsZero).ToDictionary();
            List<Timestamp> writers = [.. _standIns.Values];
            foreach ((Timestamp standIn, Timestamp committed) in _commits ?? [])
            {
                if (committed > at)
                    writers.Add(standIn);
            }

            _lastAsked = Timestamp.Later(_lastAsked, at);
            return new WritersReport(_forgotten > at ? null : [.. writers.Where(each => each <= at).Select(IdOf)],
                [.. _owners.Select(static owner => owner.ToGuid())]);
        }
    }

    /// <returns>The stand-in id that a snapshot has given to the transaction, or null.</returns>
    public ulong? FindStandIn(ClientTransaction transaction)
    {
        lock (_gate)
            return _standIns.TryGetValue(transaction.Id, out Timestamp at) ? IdOf(at) : null;
    }

    private static ulong IdOf(Timestamp standIn) => TransactionIdRows.IdOf(standIn, TransactionIdRows.StandInLane);

    // Whatever writes, locks a row or draws from a sequence takes a table lock first.
    private static ClientTransaction? FindWriter(LockingSession session)
    {
        lock (session.Gate)
            return session.Held.Count > 0 ? session.Transaction : null;
    }

    private Timestamp StandInOf(ClientTransaction transaction) => _standIns.TryGetValue(transaction.Id, out Timestamp known) ? known
        : _owners.Contains(transaction.Id) ? default : Timestamp.Later(transaction.First, _lastAsked.Next);
}
