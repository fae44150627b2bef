using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>The cluster's wait-for graph over row, table and advisory locks, for deadlock detection (R64). It does no I/O.</summary>
internal sealed class WaitForGraph
{
    // A waiter with more than this many ahead of it has edges only to the first holder and the first waiter in its way (R105).
    private const int ShortQueue = 8;

    private readonly Dictionary<int, SessionReport> _sessions = [];
    private readonly HashSet<int> _blockers;

    // All waits, and those of them that can be part of a deadlock.
    private readonly ILookup<int, WaitEdge> _waits, _edges;

    public WaitForGraph(IReadOnlyList<LockReport> reports, IReadOnlyList<AdvisoryLockEntry> advisory)
    {
        Reports = reports;
        Advisory = [.. advisory.Union(reports.SelectMany(static report => report.ParkedAdvisory ?? []))];
        Dictionary<TransactionName, int> byTransaction = [];
        foreach (SessionReport session in reports.SelectMany(static report => report.Sessions))
        {
            _sessions[session.ProcessId] = session;
            if (session.Transaction is { } transaction)
                byTransaction[transaction] = session.ProcessId;
        }

        // A blocking transaction without a session is ignored: it or its node has ended, so its locks are about to be released.
        IEnumerable<WaitEdge> rows = _sessions.Values.SelectMany(session => session.Blockers
            .Where(byTransaction.ContainsKey).Select(blocker => new WaitEdge(session.ProcessId, byTransaction[blocker])));

        // The locks of a commit that is being settled (R104) bear their session's id, but go whatever that session waits for. So its waits
        // close no cycle. A real deadlock is found by a later check.
        HashSet<int> settling = [.. reports.SelectMany(static report => report.Settling ?? [])];
        _waits = reports.SelectMany(FindCurrentEdges).Concat(rows).Concat(Advisory.GroupBy(static entry => entry.Key).SelectMany(EdgesOf))
            .Where(edge => edge.Waiter != edge.Blocker && !settling.Contains(edge.Waiter)).Distinct().ToLookup(static edge => edge.Waiter);
        _edges = _waits.SelectMany(static edges => edges).Where(edge => !MayEndByItself(edge)).ToLookup(static edge => edge.Waiter);
        _blockers = [.. _edges.SelectMany(static edges => edges).Select(static edge => edge.Blocker)];
    }

    public IReadOnlyList<LockReport> Reports { get; }

    public IReadOnlyList<AdvisoryLockEntry> Advisory { get; }

    /// <summary>The shards that have not answered, and whose advisory locks are missing (R274).</summary>
    public IReadOnlyList<ShardId> SilentShards { get; init; } = [];

    public int WaiterCount => _waits.Count;

    public SessionReport? Find(int processId) => _sessions.GetValueOrDefault(processId);

    public int[] BlockersOf(int processId) => [.. _waits[processId].Select(static edge => edge.Blocker).Distinct()];

    // Other nodes learn only later that a wait has ended. A victim's old request must not make a second victim.
    private IEnumerable<WaitEdge> FindCurrentEdges(LockReport report)
    {
        HashSet<int> own = [.. report.Sessions.Select(static session => session.ProcessId)];
        return report.Edges
            .Where(edge => Find(edge.Waiter)?.Wait is { } wait && (wait.Kind == WaitKind.Table || own.Contains(edge.Waiter)));
    }

    // A release may still be on its way, and a claim gives up its reservation if another node refuses it. Only the blocker knows that.
    private bool MayEndByItself(WaitEdge edge) => !edge.IsOfQueueOrder && Find(edge.Blocker) is { } blocker
        && (Find(edge.Waiter)?.Wait is { Kind: WaitKind.Table } wait
            ? !Array.Exists(blocker.Held, wait.Table.ConflictsWith) : blocker.IsReleasingRows);

    // The holders of a lock are listed before its waiters.
    private static IEnumerable<WaitEdge> EdgesOf(IEnumerable<AdvisoryLockEntry> entries)
    {
        List<AdvisoryLockEntry> ahead = [], firsts = [];
        int waiterCount = 0;
        foreach (AdvisoryLockEntry entry in entries)
        {
            foreach (AdvisoryLockEntry other in entry.IsGranted ? [] : waiterCount++ <= ShortQueue ? ahead : firsts)
            {
                if (!(other.IsShared && entry.IsShared))
                    yield return new WaitEdge(entry.ProcessId, other.ProcessId, IsOfQueueOrder: !other.IsGranted);
            }

            ahead.Add(entry);
            if (!firsts.Exists(first => first.IsGranted == entry.IsGranted && first.IsShared == entry.IsShared))
                firsts.Add(entry);
        }
    }

    /// <summary>Finds a deadlock cycle whose victim is this session. The cycle starts with the session.</summary>
    /// <remarks>
    /// In PostgreSQL each waiter checks once, after its <c>deadlock_timeout</c>, and the first to find the cycle fails. To pick the same
    /// victim, members that have not passed a check rank first, in the order of their check times. All members compute the same ranking.
    /// </remarks>
    public List<int>? FindCycleToEnd(int self) =>
        FindPath(self, self, edge => !edge.IsOfQueueOrder && (edge.Blocker == self || RankOf(edge.Blocker).CompareTo(RankOf(self)) > 0));

    /// <summary>Finds a cycle of row lock waits that none has checked yet, and whose victim this session would become.</summary>
    public List<int>? FindCycleToEndEarly(int self) =>
        FindCycleToEnd(self) is { } cycle && cycle.TrueForAll(member => Find(member)?.Wait is { MayEndEarly: true, HasPassedCheck: false })
            ? cycle : null;

    /// <summary>
    /// Finds a lock upgrade deadlock, in which two holders of one table wait for each other. The later waiter is the victim.
    /// </summary>
    public List<int>? FindUpgradeCycle(int self) => Find(self)?.Wait is not { } own ? null : _edges[self]
        .Where(edge => !edge.IsOfQueueOrder && _edges[edge.Blocker].Contains(new WaitEdge(edge.Blocker, self))
            && Find(edge.Blocker)?.Wait is { Kind: WaitKind.Table } other && other.Table.HasTargetOf(own.Table)
            && (other.Since, edge.Blocker).CompareTo((own.Since, self)) < 0)
        .Select(edge => new List<int> { self, edge.Blocker }).FirstOrDefault();

    public bool IsInCycle(int self) => FindPath(self, self, static edge => !edge.IsOfQueueOrder) is not null;

    /// <summary>Whether the session is in a soft deadlock, which is resolved by moving it ahead in its queue.</summary>
    /// <remarks>A cycle through a member of a real deadlock does not count, because that deadlock's victim may end it.</remarks>
    public bool IsInSoftDeadlock(int self) => !IsInCycle(self) && _edges[self].Any(edge =>
        edge.IsOfQueueOrder && FindPath(edge.Blocker, self, static _ => true) is { } path && !path.Exists(IsInCycle));

    /// <summary>Whether a cycle of an earlier graph is still there, with each member in the same wait.</summary>
    public bool Confirms(List<int> cycle, WaitForGraph earlier) => cycle.Index().All(member =>
        Find(member.Item)?.Wait?.Since == earlier.Find(member.Item)?.Wait?.Since
        && _edges[member.Item].Contains(new WaitEdge(member.Item, cycle[(member.Index + 1) % cycle.Count])));

    public string Describe(List<int> cycle) => string.Join('\n', cycle.Select((member, i) =>
        (Member: member, Blocker: cycle[(i + 1) % cycle.Count])).Select(edge =>
        $"Process {edge.Member} waits for {DescribeWait(edge.Member, edge.Blocker)}; blocked by process {edge.Blocker}."));

    private string DescribeWait(int waiter, int blocker) => Find(waiter)?.Wait switch
    {
        { Kind: WaitKind.Table, Table: { Kind: LockTargetKind.Relation } table } =>
            $"{table.Mode}Lock on relation {Oids.Of(table.Id)}",
        { Kind: WaitKind.Table, Table: var target } => $"{target.Mode}Lock on an object of the catalog",
        { Kind: WaitKind.Advisory } => "an advisory lock",
        _ => $"ShareLock on transaction {Find(blocker)?.Transaction?.Xid}",
    };

    // A session that waits for a key-value lock does not check this graph, so it ranks last.
    private (bool, long, int) RankOf(int processId) =>
        Find(processId)?.Wait is { } wait ? (wait.HasPassedCheck, wait.CheckAt, processId) : (true, long.MaxValue, processId);

    /// <returns>The sessions on a shortest path of at least one edge, without its end.</returns>
    private List<int>? FindPath(int from, int to, Func<WaitEdge, bool> mayFollow)
    {
        // Nobody waits for most members of a long queue, so their checks cost nothing.
        if (!_blockers.Contains(to))
            return null;
        Dictionary<int, int> before = new() { [from] = from };
        for (Queue<int> open = new([from]); open.TryDequeue(out int at);)
        {
            foreach (WaitEdge edge in _edges[at].Where(mayFollow))
            {
                if (edge.Blocker == to)
                {
                    List<int> path = [at];
                    while (path[0] != from)
                        path.Insert(0, before[path[0]]);
                    return path;
                }

                if (before.TryAdd(edge.Blocker, at))
                    open.Enqueue(edge.Blocker);
            }
        }

        return null;
    }
}
