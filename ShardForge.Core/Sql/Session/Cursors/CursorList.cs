using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Cursors;

/// <summary>The open cursors of a session. A cursor ends with its transaction, unless it is WITH HOLD.</summary>
internal sealed class CursorList(SessionTransaction transaction)
{
    private readonly Dictionary<string, Cursor> _cursors = new(StringComparer.Ordinal);

    /// <summary>The portals of a wire-protocol session, or null for a session in the node's process.</summary>
    public IPortals? Portals { get; set; }

    public long NameCount { get; set; }

    public void CheckNew(DeclareCursor declare)
    {
        if (transaction.Status == TransactionStatus.Idle && !declare.IsHeld)
            throw new SqlException(SqlState.NoActiveTransaction, "DECLARE CURSOR can only be used in transaction blocks");
        if (IsTaken(declare.Name))
            throw new SqlException(SqlState.DuplicateCursor, $"cursor \"{declare.Name}\" already exists");
    }

    public bool IsTaken(string name) => Find(name) is not null || IsPortal(name);

    private bool IsPortal(string name) => name.Length > 0 && Portals?.Contains(name) == true;

    public IEnumerable<Cursor> All => _cursors.Keys.Select(Find).OfType<Cursor>();

    /// <summary>
    /// Frees the cursors that a rollback has ended, since a rollback cannot await their disposal. Called before each DECLARE.
    /// </summary>
    public async ValueTask DisposeEndedAsync()
    {
        foreach (Cursor ended in _cursors.Values.Where(cursor => Find(cursor.Name) is null).ToArray())
        {
            _cursors.Remove(ended.Name);
            await ended.DisposeAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Returns a name for a cursor that PL/pgSQL opens without one.</summary>
    public string TakeName()
    {
        string name;
        do
            name = $"<unnamed portal {++NameCount}>";
        while (Find(name) is not null);
        return name;
    }

    /// <summary>Counts a FOR loop over a query, which in PostgreSQL uses up a name.</summary>
    public void SkipName() => NameCount++;

    public void Add(Cursor cursor)
    {
        _cursors.Add(cursor.Name, cursor);
        cursor.Open();
    }

    /// <returns>The rollback action, which ends all cursors and portals that were created after this call.</returns>
    public Action SetSavepoint()
    {
        Cursor[] before = [.. _cursors.Values];
        long mark = Portals?.Mark ?? 0;
        return () =>
        {
            Portals?.EndSince(mark);
            foreach (Cursor cursor in _cursors.Values.Except(before))
                cursor.IsRolledBack = true;
        };
    }

    public Cursor.Place[] Remember() => _cursors.Count == 0 ? [] : [.. All.Select(static cursor => cursor.Remember())];

    /// <summary>Ends the newer cursors and moves the others back, because the statement that has used them restarts.</summary>
    public void Restore(Cursor.Place[] places)
    {
        if (!Array.TrueForAll(places, place => Find(place.Cursor.Name) == place.Cursor && place.Cursor.TryReturnTo(place)))
            throw new SqlException(SqlState.SerializationFailure, "could not restart a statement that has closed or advanced a cursor");
        foreach (Cursor cursor in _cursors.Values.Except(places.Select(static place => place.Cursor)))
            cursor.IsRolledBack = true;
    }

    public Cursor? Find(string name) => _cursors.TryGetValue(name, out Cursor? cursor) && !cursor.IsRolledBack
        && (cursor.Transaction is not { } own || own == transaction.Store || (transaction.Store is null && own.Transaction.IsOpen))
            ? cursor : null;

    public Cursor Get(string name) => Find(name) ?? throw (IsPortal(name)
        ? SqlException.NotSupported($"Using the protocol's portal \"{name}\" as a cursor, except in MOVE FORWARD and CLOSE,")
        : new SqlException(SqlState.UndefinedCursor, $"cursor \"{name}\" does not exist"));

    public async ValueTask<StatementResult> FetchAsync(Fetch fetch, CancellationToken cancellationToken)
    {
        // The cursors of asyncpg are portals, and skip rows with MOVE.
        if (fetch is { IsMove: true } and ({ Direction: FetchDirection.Forward, Count: null or > 0 }
            or { Direction: not FetchDirection.Absolute, Count: 0 }) && IsPortal(fetch.Cursor))
        {
            long skipped = await Portals!.MoveAsync(fetch, cancellationToken).ConfigureAwait(false);
            return new StatementResult { Tag = "MOVE", ChangedCount = skipped };
        }

        Cursor cursor = Get(fetch.Cursor);
        (List<SqlValue[]> rows, long count) = await cursor.FetchAsync(fetch, cancellationToken).ConfigureAwait(false);
        return fetch.IsMove
            ? new StatementResult { Tag = "MOVE", ChangedCount = count }
            : new StatementResult
            {
                Tag = "FETCH",
                Columns = cursor.Columns,
                HasRows = true,
                IsBinary = cursor.IsBinary,
                Rows = rows.ConvertAll(cursor.Show).ToBatches(),
            };
    }

    /// <summary>Closes the named cursor or portal, or all of them if <paramref name="name"/> is null.</summary>
    public async ValueTask CloseAsync(string? name)
    {
        if (Portals is not null && (name is null || IsPortal(name)))
        {
            await Portals.CloseAsync(name).ConfigureAwait(false);
            if (name is not null)
                return;
        }

        if (name is not null)
        {
            Cursor cursor = Get(name);
            if (cursor.IsPinned || cursor.IsRunning)
            {
                throw new SqlException(
                    SqlState.InvalidCursorState, $"cannot drop {(cursor.IsPinned ? "pinned" : "active")} portal \"{name}\"");
            }

            _cursors.Remove(name);
            await cursor.DisposeAsync().ConfigureAwait(false);
            return;
        }

        foreach (Cursor cursor in _cursors.Values.Where(static cursor => !cursor.IsPinned && !cursor.IsRunning).ToArray())
        {
            _cursors.Remove(cursor.Name);
            await cursor.DisposeAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Closes the transaction's cursors just before it ends. WITH HOLD cursors survive a commit.</summary>
    public async ValueTask EndTransactionAsync(bool isCommitted)
    {
        foreach ((string name, Cursor cursor) in _cursors.ToArray())
        {
            if (cursor.Transaction is null)
                continue;
            if (isCommitted && cursor is { IsHeld: true, IsRolledBack: false } && cursor.Transaction == transaction.Store)
            {
                cursor.Transaction = null;
                continue;
            }

            _cursors.Remove(name);
            await cursor.DisposeAsync().ConfigureAwait(false);
        }
    }
}
