using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
using ShardForge.Common;
using ShardForge.Sql;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Copying;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Admin;

/// <summary>An admin SQL session that runs in the node's process.</summary>
internal sealed class LocalSqlSession(SqlSession session) : IAdminSqlSession
{
    private const int PartRowsMax = 1_000, PartCharactersMax = 256 * 1024, NoticesMax = 10_000;

    private readonly SqlSession _session = session;
    private List<string> _notices = [];

    private bool IsInTransaction => _session.Transaction is { Status: not TransactionStatus.Idle, IsImplicit: false };

    /// <summary>Opens a session. With a role it is as if that role had logged in, so it cannot return to the administrator.</summary>
    public static async Task<IAdminSqlSession> OpenAsync(
        SqlEngine engine, string? database, string? role, bool isReadOnly, CancellationToken cancellationToken)
    {
        AuditLog audit = engine.Client.Context.Audit;
        string client = audit.Administrator is { } remote ? $"{remote.Login} at {remote.Client}" : AuditActor.InProcess;
        try
        {
            SqlSession opened = await DatabaseLogin.OpenAsync(engine, database, role, cancellationToken).ConfigureAwait(false);
            (opened.IsObserver, opened.SkipsAdmission) = (isReadOnly, true);
            opened.Audit.Connect(client, isOfAdministrator: audit.Administrator is not null);
            return new LocalSqlSession(opened);
        }
        catch (SqlException error)
        {
            AuditActor actor = new(client) { Login = role ?? Role.Administrator.Name, Database = database ?? engine.DatabaseName };
            audit.Refuse(AuditLog.Login, error.SqlState, actor, () => error.Message);
            throw new ShardForgeSqlException(error);
        }
    }

    public async IAsyncEnumerable<SqlPart> RunAsync(string text, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        _session.Notices.Receiver = AddNotice;
        using CancellationTokenSource cancel = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        _session.Activity.Command = cancel;
        IAsyncEnumerator<SqlPart> parts = RunStatementsAsync(text, cancel.Token).GetAsyncEnumerator(cancel.Token);
        await using ConfiguredAsyncDisposable reading = parts.ConfigureAwait(false);
        ExceptionDispatchInfo? failure = null;
        while (true)
        {
            try
            {
                if (!await parts.MoveNextAsync().ConfigureAwait(false))
                    break;
            }
            catch (ShardForgeSqlException error)
            {
                _session.CountError(error.SqlState, error.Message);
                failure = ExceptionDispatchInfo.Capture(error);
                break;
            }

            yield return WithNotices(parts.Current);
        }

        // The notices of a statement that failed come before its error.
        if (_notices.Count > 0)
            yield return WithNotices(new SqlPart { IsInTransaction = IsInTransaction });
        failure?.Throw();
    }

    public async IAsyncEnumerable<SqlPart> CopyFromAsync(string statement, IAsyncEnumerable<ReadOnlyMemory<byte>> data,
        [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        IAsyncEnumerator<ReadOnlyMemory<byte>> chunks = data.Where(static chunk => !chunk.IsEmpty).GetAsyncEnumerator(cancellationToken);
        await using ConfiguredAsyncDisposable reading = chunks.ConfigureAwait(false);
        _session.CopyChannel = new ChunkChannel(chunks);
        try
        {
            await foreach (SqlPart part in RunAsync(statement, cancellationToken).ConfigureAwait(false))
                yield return part;
        }
        finally
        {
            _session.CopyChannel = null;
        }
    }

    public async IAsyncEnumerable<SqlPart> CopyToAsync(string text, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        using CancellationTokenSource abandoned = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        CopyOutParts output = new();
        _session.CopyChannel = output;
        Task running = output.PassOnAsync(RunAsync(text, abandoned.Token), abandoned.Token);
        try
        {
            await foreach (SqlPart part in output.ReadPartsAsync().ConfigureAwait(false))
                yield return part;
            await running.ConfigureAwait(false);
        }
        finally
        {
            await abandoned.CancelAsync().ConfigureAwait(false);
            await running.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            _session.CopyChannel = null;
        }
    }

    private void AddNotice(ShardForgeNotice notice)
    {
        if (_notices.Count <= NoticesMax)
            _notices.Add(_notices.Count < NoticesMax ? $"{notice.Severity}: {notice.Message}" : "WARNING: further notices are left out");
    }

    private SqlPart WithNotices(SqlPart part)
    {
        if (_notices.Count > 0)
            (part, _notices) = (part with { Notices = _notices }, []);
        return part;
    }

    private async IAsyncEnumerable<SqlPart> RunStatementsAsync(string text, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        using ScriptRun run = Start(text, cancellationToken);
        while (await GuardAsync(run, run.NextAsync()).ConfigureAwait(false) is { } result)
        {
            long count = 0;
            if (result.HasRows)
            {
                yield return new SqlPart
                {
                    Columns = [.. result.Columns.Select(static column =>
                    new SqlColumn(column.Name, TypeModifier.Format(column.Type, column.Modifier)))]
                };
                IAsyncEnumerator<List<SqlValue[]>> batches = result.Rows.GetAsyncEnumerator(cancellationToken);
                await using ConfiguredAsyncDisposable reading = batches.ConfigureAwait(false);
                List<string?[]> part = [];
                int characters = 0;
                while (await GuardAsync(run, batches.MoveNextAsync()).ConfigureAwait(false))
                {
                    foreach (SqlValue[] row in batches.Current)
                    {
                        string?[] shown = Show(row, result.Columns);
                        part.Add(shown);
                        characters += shown.Sum(static cell => cell?.Length ?? 0);
                        count++;
                        if (part.Count < PartRowsMax && characters < PartCharactersMax)
                            continue;
                        yield return new SqlPart { Rows = part };
                        (part, characters) = ([], 0);
                    }
                }

                if (part.Count > 0)
                    yield return new SqlPart { Rows = part };
            }

            yield return new SqlPart { Done = Describe(result, count), IsInTransaction = IsInTransaction };
        }
    }

    public ValueTask DisposeAsync()
    {
        _session.Dispose();
        return default;
    }

    private ScriptRun Start(string text, CancellationToken cancellationToken)
    {
        _session.Outcome.BeginBatch();
        try
        {
            ScriptRun run = _session.Start(text, [], parameterNames: null, isFirstOfBatch: true, isLastOfBatch: true, cancellationToken);
            run.Form = new ResultForm(Formats: default, HasNames: false);
            if (!_session.IsObserver)
                return run;

            // Without COMMIT and SET, the whole text is one transaction that stays read-only. The setting is renewed for each text,
            // because a query can change it with set_config.
            if (run.Text.Statements.Any(static each => each.Statement is not (Query or Explain or ShowVariable)))
            {
                run.Dispose();
                throw new SqlException(SqlState.ReadOnlyTransaction, "a read-only session can run only queries, EXPLAIN and SHOW");
            }

            _session.Settings.Set("default_transaction_read_only", ["on"], isLocal: false);
            return run;
        }
        catch (SqlException error)
        {
            throw new ShardForgeSqlException(error);
        }
    }

    private async ValueTask<T> GuardAsync<T>(ScriptRun run, ValueTask<T> step)
    {
        try
        {
            return await step.ConfigureAwait(false);
        }
        catch (Exception error)
        {
            run.Fail();
            if (_session.Outcome.Explain(error) is { } translated)
                throw new ShardForgeSqlException(translated);
            throw;
        }
    }

    private string?[] Show(SqlValue[] row, IReadOnlyList<ResultColumn> columns)
    {
        string?[] shown = new string?[columns.Count];
        for (int i = 0; i < shown.Length; i++)
            shown[i] = row[i].IsNull ? null : columns[i].Type.Format.Format(row[i], _session.Context);
        return shown;
    }

    // Builds the command tag as psql shows it. The zero in an INSERT tag is the obsolete OID field.
    private static string Describe(StatementResult result, long rows) => result switch
    {
        { ChangedCount: >= 0, Tag: "INSERT" } => $"INSERT 0 {result.ChangedCount}",
        { ChangedCount: >= 0 } => $"{result.Tag} {result.ChangedCount}",
        { HasRows: true, Tag: "SELECT" } => $"SELECT {rows}",
        _ => result.Tag,
    };

    /// <summary>The standard input of COPY. There is no standard output.</summary>
    private sealed class ChunkChannel(IAsyncEnumerator<ReadOnlyMemory<byte>> chunks) : ICopyChannel
    {
        public ValueTask BeginInputAsync(bool isBinary, int columnCount) => default;

        public async ValueTask<ReadOnlyMemory<byte>> ReadAsync(CancellationToken cancellationToken) =>
            await chunks.MoveNextAsync().ConfigureAwait(false) ? chunks.Current : default;

        public void BeginOutput(bool isBinary, int columnCount) => throw NoOutput();

        public ValueTask WriteAsync(ReadOnlySpan<byte> row, CancellationToken cancellationToken) => throw NoOutput();

        public ValueTask EndOutputAsync(CancellationToken cancellationToken) => throw NoOutput();

        private static SqlException NoOutput() => SqlException.NotSupported("COPY TO STDOUT in a call that sends data");
    }
}
