using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Cursors;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.PgWire.Queries;

/// <summary>The portals of a session. A portal ends with its transaction, or with a rollback to a savepoint before its Bind.</summary>
internal sealed class PortalList : IPortals
{
    private const int PortalsMax = 4_096;

    private readonly Dictionary<string, Portal> _portals = new(StringComparer.Ordinal);
    private readonly SqlSession _session;

    public PortalList(SqlSession session) => (_session, session.Cursors.Portals) = (session, this);

    public long Mark { get; private set; }

    public bool Contains(string name) => Find(name) is not null;

    // An error has already undone the work since the last savepoint, but its portals must report 25P02 until the client rolls back.
    public Portal? Find(string name) => _portals.TryGetValue(name, out Portal? portal)
        && (!portal.HasEnded || _session.Transaction.Status == TransactionStatus.Failed) ? portal : null;

    public Portal Get(string name) => Find(name) ?? throw (_session.Cursors.Find(name) is null
        ? new SqlException(SqlState.UndefinedCursor, $"portal \"{name}\" does not exist")
        : SqlException.NotSupported($"An Execute message for the declared cursor \"{name}\""));

    /// <summary>Frees the portals that have ended, and checks that there is room for a named one.</summary>
    public async ValueTask CheckNewAsync(string name)
    {
        await RemoveAsync(static portal => portal.HasEnded).ConfigureAwait(false);
        if (_session.Cursors.IsTaken(name))
            throw new SqlException(SqlState.DuplicateCursor, $"cursor \"{name}\" already exists");
        if (_portals.Count >= PortalsMax)
            throw new SqlException(SqlState.LimitExceeded, $"a session can have {PortalsMax} open portals at most");
    }

    public void Add(string name, Portal portal)
    {
        portal.Number = ++Mark;
        _portals.Add(name, portal);
    }

    public void EndSince(long mark)
    {
        foreach (Portal portal in _portals.Values)
            portal.HasEnded |= portal.Number > mark;
    }

    public async ValueTask<long> MoveAsync(Fetch fetch, CancellationToken cancellationToken)
    {
        Portal portal = Get(fetch.Cursor);
        if (portal.Query.Text.Statements is not [{ Statement: Query { IsCall: false } }])
            throw SqlException.NotSupported("MOVE in a portal that is not a query");
        portal.Enter(fetch.Cursor);
        CancellationTokenRegistration link = portal.Follow(maySuspend: true, cancellationToken);
        try
        {
            long count = fetch.Count == 0 ? portal.Cursor is { IsOnRow: true } ? 1 : 0
                : await SkipAsync(portal, fetch.Count ?? 0, cancellationToken).ConfigureAwait(false);
            portal.HasFailed = false;
            return count;
        }
        finally
        {
            link.Unregister();
            portal.IsRunning = false;
        }
    }

    // The MOVE statement around this fails or commits the transaction.
    private async ValueTask<long> SkipAsync(Portal portal, long rowsMax, CancellationToken cancellationToken)
    {
        if (portal.IsDone)
            return 0;
        if (portal.Script is null)
        {
            ScriptRun script = portal.Begin(_session, isFirstOfBatch: false, isLastOfBatch: false, maySuspend: true, cancellationToken);
            portal.Open((await script.NextAsync().ConfigureAwait(false))!);
        }

        long count = await portal.Cursor!.WriteAsync(writer: null, rowsMax, _session.Context, cancellationToken).ConfigureAwait(false);
        if (portal.Cursor.IsAtEnd)
            await portal.Script!.NextAsync().ConfigureAwait(false);
        portal.IsDone = portal.Cursor.IsAtEnd;
        return count;
    }

    public ValueTask CloseAsync(string? name) => name is null ? RemoveAsync(static portal => !portal.IsRunning)
        : Find(name) is { IsRunning: true } ? throw new SqlException(SqlState.InvalidCursorState, $"cannot drop active portal \"{name}\"")
        : _portals.Remove(name, out Portal? portal) ? portal.DisposeAsync() : default;

    /// <summary>Closes all portals, because their transaction has ended.</summary>
    public ValueTask ClearAsync() => RemoveAsync(static _ => true);

    private async ValueTask RemoveAsync(Func<Portal, bool> isChosen)
    {
        foreach ((string name, Portal portal) in _portals)
        {
            if (isChosen(portal) && _portals.Remove(name))
                await portal.DisposeAsync().ConfigureAwait(false);
        }
    }
}
