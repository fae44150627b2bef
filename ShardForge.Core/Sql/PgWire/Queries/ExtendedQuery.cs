using ShardForge.Sql.Catalog;
using ShardForge.Sql.PgWire.Login;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgWire.Queries;

/// <summary>The extended query protocol: Parse, Bind, Describe and Execute. Everything up to a Sync is one implicit transaction.</summary>
/// <remarks>
/// Clients send these messages together, so peeking at the next one saves work. A statement that is executed right away is not planned
/// separately for Describe. A single statement before the Sync runs as autocommit, and is retried after a conflict.
/// </remarks>
internal sealed class ExtendedQuery(SqlSession session, ClientChannel channel, RunningStatement running)
{
    private readonly PortalList _portals = new(session);
    private PreparedStatement? _unnamed;

    // The portal whose Describe is postponed because Execute follows, which yields the columns without extra planning.
    private Portal? _describedNext;
    private bool _hasExecuted;

    /// <summary>The statement of the batch's last Execute, or null.</summary>
    public PreparedStatement? LastExecuted { get; private set; }

    private MessageWriter Writer => channel.Writer;

    // ---- Parse

    public async ValueTask ParseAsync(ReadOnlyMemory<byte> message, CancellationToken cancellationToken)
    {
        if (message.Span is [0, ..])
            _unnamed = null;
        PreparedStatement query = ReadQuery(message, cancellationToken);
        CheckTransaction(query);

        // Errors must be reported now, unless a Bind or Describe of the unnamed statement follows and will find them.
        if (query.Name.Length > 0 || channel.Reader.NextType is not ((byte)'B' or (byte)'D'))
            await query.DescribeAsync(session, cancellationToken).ConfigureAwait(false);
        if (query.Name.Length == 0)
            _unnamed = query;
        else
            session.Prepared.Add(query, session.Engine.Client.Context.TimeProvider);
        Writer.Write('1');
    }

    private PreparedStatement ReadQuery(ReadOnlyMemory<byte> message, CancellationToken cancellationToken)
    {
        MessageBody body = new(message, session.Settings.View.ClientEncoding);
        string name = body.ReadText();
        string text = body.ReadText();
        SqlType[] types = new SqlType[body.ReadInt16()];
        for (int i = 0; i < types.Length; i++)
        {
            uint oid = (uint)body.ReadInt32();
            if (oid == 0)
                types[i] = SqlTypes.Unknown;
            else if (SqlTypes.TryGet(oid, out SqlType? type))
                types[i] = type;
            else if (oid >= Oids.FirstUserOid)
                types[i] = UserTypes.Unresolved(oid);
            else
                throw new SqlException(SqlState.UndefinedObject, $"type with OID {oid} does not exist");
        }

        body.CheckEnd();
        PreparedText prepared = session.Parse(text, parameterNames: null, cancellationToken);
        return prepared.Statements.Count <= 1
            ? new PreparedStatement(name, text, prepared, types)
            : throw new SqlException(SqlState.SyntaxError, "cannot insert multiple commands into a prepared statement");
    }

    private void CheckTransaction(PreparedStatement query)
    {
        if (session.Transaction.Status == TransactionStatus.Failed
            && query.Text.Statements is [{ Statement: not (Commit or Rollback or RollbackToSavepoint or PrepareTransaction) }])
        {
            throw new SqlException(SqlState.FailedTransaction,
                "current transaction is aborted, commands ignored until end of transaction block");
        }
    }

    // ---- Bind

    public async ValueTask BindAsync(ReadOnlyMemory<byte> message, CancellationToken cancellationToken)
    {
        BindMessage bind = new(message, session.Settings.View.ClientEncoding);
        PreparedStatement query = FindQuery(bind.StatementName);
        CheckTransaction(query);
        if (bind.PortalName.Length > 0)
            await _portals.CheckNewAsync(bind.PortalName).ConfigureAwait(false);
        if (bind.NeedsDescription(query))
            await query.DescribeAsync(session, cancellationToken).ConfigureAwait(false);
        Portal portal = bind.CreatePortal(query);
        await _portals.CloseAsync(bind.PortalName).ConfigureAwait(false);
        _portals.Add(bind.PortalName, portal);
        Writer.Write('2');
    }

    private PreparedStatement FindQuery(string name) => name.Length > 0
        ? session.Prepared.Find(name) ?? throw PreparedStatements.Missing(name)
        : _unnamed ?? throw new SqlException(SqlState.UndefinedPrepared, "unnamed prepared statement does not exist");

    // ---- Describe

    public ValueTask DescribeAsync(ReadOnlyMemory<byte> message, CancellationToken cancellationToken)
    {
        (char kind, string name) = ReadTarget(message);
        if (kind == 'S')
            return DescribeAsync(FindQuery(name), cancellationToken);
        Portal? portal = _portals.Find(name);
        if (portal is null && session.Cursors.Find(name) is { } cursor)
        {
            WriteColumns(cursor.Columns, default);
            return default;
        }

        portal ??= _portals.Get(name);
        if (channel.Reader.NextType != 'E' || portal is not { Script: null, Query.Text.Statements: [{ Statement: not Copy }] })
            return DescribeAsync(portal, cancellationToken);
        _describedNext = portal;
        return default;
    }

    private async ValueTask DescribeAsync(PreparedStatement query, CancellationToken cancellationToken)
    {
        CheckTransaction(query);
        StatementDescription description = await query.DescribeAsync(session, cancellationToken).ConfigureAwait(false);
        Writer.Begin('t');
        Writer.WriteInt16(description.ParameterTypes.Count);
        foreach (SqlType type in description.ParameterTypes)
            Writer.WriteInt32((int)type.Oid);
        Writer.End();
        WriteColumns(description.Columns, default);
    }

    private async ValueTask DescribeAsync(Portal portal, CancellationToken cancellationToken)
    {
        StatementDescription description = await portal.Query.DescribeAsync(session, cancellationToken).ConfigureAwait(false);
        WriteColumns(description.Columns, portal.Formats);
    }

    private void WriteColumns(IReadOnlyList<ResultColumn>? columns, FormatCodes formats)
    {
        if (columns is null)
        {
            Writer.Write('n');
            return;
        }

        formats.CheckResult(columns.Count);
        ResultCursor.WriteColumns(Writer, columns, formats);
    }

    private (char Kind, string Name) ReadTarget(ReadOnlyMemory<byte> message)
    {
        MessageBody body = new(message, session.Settings.View.ClientEncoding);
        char kind = (char)body.ReadByte();
        string name = body.ReadText();
        body.CheckEnd();
        return kind is 'S' or 'P'
            ? (kind, name) : throw new SqlException(SqlState.ProtocolViolation, $"invalid message subtype {(int)kind}");
    }

    // ---- Execute

    public async ValueTask ExecuteAsync(ReadOnlyMemory<byte> message, CancellationToken stopping)
    {
        (string name, int rowsMax) = ReadExecution(message);
        Portal portal = _portals.Get(name);
        LastExecuted = portal.Query;
        Portal? described = Interlocked.Exchange(ref _describedNext, null);
        if (described is not null && described != portal)
            await DescribeAsync(described, stopping).ConfigureAwait(false);
        if (portal.Query.IsEmpty)
        {
            Writer.Write('I');
            return;
        }

        CheckTransaction(portal.Query);
        session.Client!.BeginQuery(portal.Query.Source);
        portal.Enter(name);
        CancellationToken cancellationToken = running.Begin(session.Settings.View.StatementTimeout);
        CancellationTokenRegistration link = portal.Follow(maySuspend: rowsMax > 0, cancellationToken);
        try
        {
            if (portal.Script is null)
            {
                ScriptRun script = Begin(portal, maySuspend: rowsMax > 0, cancellationToken);
                script.Form = new ResultForm(portal.Formats, HasNames: described == portal);
                portal.Open((await script.NextAsync().ConfigureAwait(false))!);
                if (described == portal)
                    WriteColumns(portal.Result!.HasRows ? portal.Result.Columns : null, portal.Formats);
            }

            long count = portal is { Cursor: not null, IsDone: false }
                ? await SendAsync(portal, rowsMax, stopping).ConfigureAwait(false) : 0;
            portal.HasFailed = false;
            if (portal.Cursor is { IsAtEnd: false })
            {
                Writer.Write('s');
                return;
            }

            if (!portal.IsDone)
                await portal.Script!.NextAsync().ConfigureAwait(false);
            portal.IsDone = true;
            Writer.WriteCompletion(portal.Result!, count);
            if (portal.Query.Text.Statements[0].Statement is Commit or Rollback)
                await ClosePortalsAsync().ConfigureAwait(false);
        }
        finally
        {
            link.Unregister();
            portal.IsRunning = false;
            running.End();
        }
    }

    private (string Portal, int RowsMax) ReadExecution(ReadOnlyMemory<byte> message)
    {
        MessageBody body = new(message, session.Settings.View.ClientEncoding);
        string name = body.ReadText();
        int rowsMax = body.ReadInt32();
        body.CheckEnd();
        return (name, Math.Max(rowsMax, 0));
    }

    private ScriptRun Begin(Portal portal, bool maySuspend, CancellationToken cancellationToken)
    {
        bool isLast = channel.Reader.NextType == 'S';
        ScriptRun script = portal.Begin(session, !_hasExecuted, isLast, maySuspend, cancellationToken);
        script.Following = isLast || !channel.Reader.HasMessage ? null : PeekStatements(cancellationToken);
        _hasExecuted = true;
        return script;
    }

    /// <summary>Enumerates the next executions of the unnamed portal before the Sync, without changing any state.</summary>
    private IEnumerable<(PreparedText Text, StatementParameter[] Parameters)> PeekStatements(CancellationToken cancellationToken)
    {
        PreparedStatement? unnamed = _unnamed;
        Portal? bound = null;
        foreach ((char type, ReadOnlyMemory<byte> body) in channel.Reader.Peek())
        {
            // Parse, Bind and Execute all start with a name, which must be empty.
            if (type == 'D')
                continue;
            if (body.Span is not [0, ..])
                yield break;
            if (type == 'P')
            {
                unnamed = ReadQuery(body, cancellationToken);
            }
            else if (type == 'B' && new BindMessage(body, session.Settings.View.ClientEncoding) is var bind
                && (bind.StatementName.Length == 0 ? unnamed : session.Prepared.Find(bind.StatementName)) is { } query
                && !bind.NeedsDescription(query))
            {
                bound = bind.CreatePortal(query);
            }
            else if (type == 'E' && bound is not null)
            {
                yield return (bound.Query.Text, bound.Parameters);
                bound = null;
            }
            else
            {
                yield break;
            }
        }
    }

    private async ValueTask<long> SendAsync(Portal portal, long rowsMax, CancellationToken stopping)
    {
        try
        {
            return await portal.Cursor!.WriteAsync(Writer, rowsMax, session.Context, stopping).ConfigureAwait(false);
        }
        catch
        {
            portal.Script!.Fail();
            throw;
        }
    }

    // ---- Close, and the end of a batch

    public async ValueTask CloseAsync(ReadOnlyMemory<byte> message)
    {
        (char kind, string name) = ReadTarget(message);
        if (kind == 'P' && session.Cursors.Find(name) is not null)
            await session.Cursors.CloseAsync(name).ConfigureAwait(false);
        else if (kind == 'P')
            await _portals.CloseAsync(name).ConfigureAwait(false);
        else if (name.Length == 0)
            _unnamed = null;
        else if (session.Prepared.Find(name) is not null)
            session.Prepared.Remove(name);
        Writer.Write('3');
    }

    /// <summary>Handles Sync, which commits the implicit transaction, if there is one.</summary>
    public ValueTask SyncAsync(CancellationToken cancellationToken)
    {
        (_hasExecuted, LastExecuted) = (false, null);
        _describedNext = null;

        // A query that was not read to its end may have called pg_notify.
        if (session.HasChannelWork)
            session.Transaction.Begin(modes: null, isImplicit: true);
        return session.Transaction.IsImplicit ? CommitAsync(cancellationToken) : default;
    }

    private async ValueTask CommitAsync(CancellationToken cancellationToken)
    {
        await ClosePortalsAsync().ConfigureAwait(false);
        await session.CommitAsync(cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Closes all portals, which end with their transaction.</summary>
    public ValueTask ClosePortalsAsync() => _portals.ClearAsync();
}
