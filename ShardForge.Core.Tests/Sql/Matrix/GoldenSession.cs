using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.FastPath;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Matrix;

/// <summary>Sends the statements of a golden file in one of the ways of <see cref="Sending"/>.</summary>
/// <remarks>A golden statement that writes can run only once. So <see cref="Sending.Repeated"/> plans it beforehand without running it,
/// and its one execution is then like any later one.</remarks>
internal sealed class GoldenSession(ShardForgeConnection connection, Sending sending, Func<string, Task<string>> answerAsync)
{
    private int _preparedCount;

    /// <summary>The fast paths in the cached plans of the autocommit statements that have succeeded.</summary>
    public FastPaths Planned { get; private set; }

    public async Task<string> AnswerAsync(string text)
    {
        if (sending == Sending.Once || Parse(text) is not { Statements: [{ AsOf: null } only] } parsed
            || only.Statement is not (Query { IsCall: false } or Insert or Update or Delete or Merge))
        {
            return await answerAsync(text);
        }

        // A statement that lists the prepared ones would list itself.
        bool staysAsItIs = parsed.ParameterCount > 0 || text.Contains("pg_prepared_statements", StringComparison.Ordinal);
        if (sending == Sending.Prepared)
            return staysAsItIs ? await answerAsync(text) : await ExecutePreparedAsync(text);
        bool isAutocommit = connection.Session.Transaction.Status == TransactionStatus.Idle && !connection.Session.Settings.View.HasModes;
        FastPaths paths = await CachePlanAsync(parsed);
        string answer = await answerAsync(text);
        if (IsError(answer))
            return answer;
        Planned |= isAutocommit ? paths : FastPaths.None;

        // These queries have no side effects. The second time, the command finds the text without parsing it, and does not wait.
        if ((paths & (FastPaths.PointRead | FastPaths.ShortScan)) != FastPaths.None && await answerAsync(text) is var again && again != answer)
            return $"{answer}\nand the second time\n{again}";
        return answer;
    }

    private static bool IsError(string answer) => answer.StartsWith("ERROR", StringComparison.Ordinal);

    private PreparedText? Parse(string text)
    {
        try
        {
            return connection.Session.Parse(text, parameterNames: null, CancellationToken.None);
        }
        catch (SqlException)
        {
            return null;
        }
    }

    private async Task<string> ExecutePreparedAsync(string text)
    {
        string name = $"matrix_{++_preparedCount}", prepared = await answerAsync($"prepare {name} as {text}");
        if (IsError(prepared))
            return prepared;
        string answer = await answerAsync($"execute {name}");
        await answerAsync($"deallocate {name}");
        return answer;
    }

    private async Task<FastPaths> CachePlanAsync(PreparedText text)
    {
        SqlSession session = connection.Session;
        ClientTransaction transaction = await session.Engine.Client.BeginTransactionAsync(new TransactionOptions(), default);
        try
        {
            TransactionStore store = new(transaction, session.Engine.Client);
            CatalogImage catalog = await session.Engine.Catalogs.ReadAsync(store, default);
            StatementPlan plan = text.GetPlan(0, catalog, [], session.CreateContext(catalog), session.Settings.View);
            using ScriptRun script = new(session, text, [], default);
            FastPathRunner.Keep(session, script, plan, store);
            return plan.FastPaths;
        }
        catch (SqlException)
        {
            // The statement is wrong, or it needs objects that are not committed yet.
            return FastPaths.None;
        }
        finally
        {
            transaction.Rollback();
        }
    }
}
