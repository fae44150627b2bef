using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;

namespace ShardForge.Sql.Session.Cursors;

/// <summary>The open cursors of a session. Those of a transaction end with it.</summary>
internal sealed class CursorList(SessionTransaction transaction)
{
    private readonly Dictionary<string, Cursor> _cursors = new(StringComparer.Ordinal);

    public void CheckNew(DeclareCursor declare)
    {
        if (transaction.Status == TransactionStatus.Idle && !declare.IsHeld)
            throw new SqlException(RuntimeState.NoActiveTransaction, "DECLARE CURSOR can only be used in transaction blocks");
        if (declare.IsBinary)
            throw SqlException.NotSupported("A binary cursor", declare.Position);
        if (Find(declare.Name) is not null)
            throw new SqlException(RuntimeState.DuplicateCursor, $"cursor \"{declare.Name}\" already exists");
    }

    public IEnumerable<Cursor> All => _cursors.Keys.Select(Find).OfType<Cursor>();

    /// <summary>Comes before a new one is declared. A rollback cannot wait, so the cursors that it has ended still have their rows.</summary>
    public async ValueTask DisposeEndedAsync()
    {
        foreach (Cursor ended in _cursors.Values.Where(cursor => Find(cursor.Name) is null).ToArray())
        {
            _cursors.Remove(ended.Name);
            await ended.DisposeAsync().ConfigureAwait(false);
        }
    }

    public void Add(Cursor cursor) => _cursors.Add(cursor.Name, cursor);

    /// <returns>Ends the cursors that are declared from now on.</returns>
    public Action SetSavepoint()
    {
        Cursor[] before = [.. _cursors.Values];
        return () =>
        {
            foreach (Cursor cursor in _cursors.Values.Except(before))
                cursor.IsRolledBack = true;
        };
    }

    public Cursor? Find(string name) => _cursors.TryGetValue(name, out Cursor? cursor) && !cursor.IsRolledBack
        && (cursor.Transaction is null || cursor.Transaction == transaction.Store) ? cursor : null;

    public Cursor Get(string name) =>
        Find(name) ?? throw new SqlException(RuntimeState.UndefinedCursor, $"cursor \"{name}\" does not exist");

    public async ValueTask<StatementResult> FetchAsync(Fetch fetch, CancellationToken cancellationToken)
    {
        Cursor cursor = Get(fetch.Cursor);
        (List<Types.SqlValue[]> rows, long count) = await cursor.FetchAsync(fetch, cancellationToken).ConfigureAwait(false);
        return fetch.IsMove
            ? new StatementResult { Tag = "MOVE", ChangedCount = count }
            : new StatementResult
            {
                Tag = "FETCH",
                Columns = cursor.Columns,
                HasRows = true,
                Rows = rows.ConvertAll(cursor.Show).ToBatches(),
            };
    }

    /// <summary><paramref name="name"/>: null: all.</summary>
    public async ValueTask CloseAsync(string? name)
    {
        if (name is not null)
        {
            Cursor cursor = Get(name);
            _cursors.Remove(name);
            await cursor.DisposeAsync().ConfigureAwait(false);
            return;
        }

        foreach (Cursor cursor in _cursors.Values)
            await cursor.DisposeAsync().ConfigureAwait(false);
        _cursors.Clear();
    }

    /// <summary>Comes before the transaction ends.</summary>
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
