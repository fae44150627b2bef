using System.Globalization;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>Runs a routine's statements that have no plan, such as DDL, SET and NOTIFY, by the session's own code.</summary>
internal sealed class UtilityStatements(BlockRunner runner)
{
    private readonly BlockContext _context = runner.Context;
    private readonly SqlSession _session = runner.Context.Session!;

    public static void Check(ParsedStatement parsed, bool isDynamic, bool mayWrite)
    {
        if (parsed.Statement is BeginTransaction or Commit or Rollback or Savepoint or ReleaseSavepoint or RollbackToSavepoint
            or PrepareTransaction or EndPrepared)
        {
            throw new SqlException(SqlState.FeatureNotSupported,
                isDynamic ? "EXECUTE of transaction commands is not implemented" : "unsupported transaction command in PL/pgSQL");
        }

        if (parsed.Statement is Copy)
            throw new SqlException(SqlState.FeatureNotSupported, "cannot COPY to/from client in PL/pgSQL");
        string? command = parsed.Statement switch
        {
            CreateIndex { IsConcurrent: true } => "CREATE INDEX CONCURRENTLY",
            Drop { IsConcurrent: true } => "DROP INDEX CONCURRENTLY",
            Reindex { IsConcurrent: true } => "REINDEX CONCURRENTLY",
            CreateDatabase => "CREATE DATABASE",
            Drop { Kind: ObjectKind.Database } => "DROP DATABASE",
            Analyze { IsVacuum: true } => "VACUUM",
            Discard { Target: DiscardTarget.All } => "DISCARD ALL",
            _ => null,
        };
        if (!mayWrite)
        {
            throw new SqlException(SqlState.FeatureNotSupported,
                $"{command ?? Lexer.Read(parsed.Text, null, out _)[0].Text.ToUpperInvariant()} is not allowed in a non-volatile function");
        }

        if (command is not null)
            throw new SqlException(SqlState.ActiveTransaction, $"{command} cannot be executed from a function");
    }

    public async ValueTask<BlockRows> RunAsync(ParsedStatement parsed, EmbeddedSql? sql, Datum[] arguments, TransactionStore? store)
    {
        if (parsed.Statement is SetVariable set)
            return Set(parsed, set);
        if (parsed.Statement is ResetVariable { Name: { } name })
            return Set(parsed, new SetVariable(0, name, [], IsLocal: false));
        if (sql is not null)
            arguments = [.. runner.Variables.Types.Select((type, slot) => runner.Variables.Get(slot) with { Type = type })];
        using ScriptRun script = PreparedStatements.FindExecute(parsed.Statement) is { } execute
            ? OpenPrepared(execute, parsed.Statement)
            : new ScriptRun(_session,
                new PreparedText([parsed], sql is null ? runner.OperandNames : new BlockBinder(sql, runner).CreateNames(areInRow: false)),
                Array.ConvertAll(arguments, static each => new StatementParameter(each.Type, each.Value)), _context.Cancellation);
        EvaluationContext? outer = _session.RoutineContext;
        _session.RoutineContext = _context.Evaluation;
        try
        {
            store?.Tables!.BeginStatement();
            StatementResult result = SessionStatements.CanRun(parsed.Statement)
                ? await SessionStatements.RunAsync(_session, parsed.Statement, _context.Cancellation).ConfigureAwait(false)
                : await _session.RunUntilCurrentAsync(script, 0, store!, _context.Cancellation).ConfigureAwait(false);
            using StatementMemory.Share memory = _session.Memory.Open();
            List<SqlValue[]> rows = [];
            await foreach (List<SqlValue[]> batch in result.Rows.ConfigureAwait(false))
            {
                memory.AddAll(batch);
                rows.AddRange(batch);
            }

            SqlType? shape = result.HasRows
                ? RowShapes.Create([.. result.Columns.Select(static column => new TypeField(column.Name, column.Type))]) : null;
            return new BlockRows(parsed.Text, shape, rows.ToBatches())
            {
                ChangedCount = long.TryParse(result.Tag.Split(' ')[^1], CultureInfo.InvariantCulture, out long count) ? count
                    : Math.Max(result.ChangedCount, 0),
            };
        }
        finally
        {
            _session.RoutineContext = outer;
        }
    }

    /// <summary>Opens a copy of a prepared statement, whose own cached plan is for the session's role and search path.</summary>
    private ScriptRun OpenPrepared(Execute execute, Statement whole)
    {
        using ScriptRun prepared = _session.Prepared.Open(_session, execute, whole, _context.Cancellation);
        return new ScriptRun(_session, new PreparedText(prepared.Text.Statements, prepared.Text.ParameterNames), [], _context.Cancellation)
        {
            ComputeParameters = prepared.ComputeParameters,
        };
    }

    /// <summary>Runs SET or RESET with the routine's privileges. Under a SET clause, a local path ends with the call.</summary>
    private BlockRows Set(ParsedStatement parsed, SetVariable set)
    {
        EvaluationContext evaluation = _context.Evaluation;
        if (evaluation.RunsAsOwner && SessionSettings.IsIdentity(set.Name.ToLowerInvariant()))
            throw AccessErrors.Denied($"cannot set parameter \"{set.Name}\" within security-definer function");
        SessionSettings.RequireMaySet(evaluation.Server!.User, set.Name);
        bool isOwnPath = set.Name == "search_path" && evaluation.RoutinePath is not null;
        if (!isOwnPath || !set.IsLocal)
            SettingAccess.Set(_session, set.Name, SettingAccess.ValuesOf(set), set.IsLocal, _context.Catalog.Security);
        if (isOwnPath)
            _context.Renew(
                evaluation with { RoutinePath = set is { IsLocal: true, Values: [_, ..] } ? set.Values : null }, _context.Catalog);
        return new BlockRows(parsed.Text, Shape: null, AsyncEnumerable.Empty<List<SqlValue[]>>());
    }
}
