using ShardForge.Replication.Reads;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Tests the requests that a table scan makes of its store, which its result does not show.</summary>
public sealed class TableScanTests
{
    private const int Rows = 30_000;

    [TestCase("@ % 100 = 0", 300, 1)]
    [TestCase("@ / 9000 = 0 or @ % 100 = 0", 9_210, 1)]
    [TestCase("@ % 2 = 0", 15_000, 0)]
    public async Task A_filter_is_pushed_down_once_and_only_if_it_is_selective(string filter, int rows, int programs)
    {
        Table table = SystemTables.Version with { Schema = "public", Name = "t" };
        string key = $"\"{table.Columns[0].Name}\"";
        string query = $"select {key} from t where {filter.Replace("@", key, StringComparison.Ordinal)}";
        CatalogContents empty = CatalogContents.Empty;
        CatalogImage catalog = new(Guid.Empty, 0, (empty with { Tables = empty.Tables.Add(table.Id, table) }).Relink(empty, [table.Id]));
        StatementPlan plan = StatementPlan.Create(SqlParser.Parse(query)[0].Statement, catalog,
            EvaluationContext.Default, new ParameterTable([], names: null));
        KeysAlone store = new([.. Enumerable.Range(0, Rows).Select(i => table.Storage.KeyOf([SqlValue.From((long)i), default, default]))]);
        StatementRun run = new()
        {
            Parameters = [],
            Context = EvaluationContext.Default,
            Store = store,
            Width = plan.Width,
            FastPaths = plan.FastPaths,
        };

        int count = await plan.Rows.Node.ReadAsync(run, new SqlValue[plan.Width]).SelectMany(static batch => batch).CountAsync();
        Assert.That((count, store.ProgramCount), Is.EqualTo((rows, programs)));
    }

    private sealed class KeysAlone(byte[][] stored) : IRowStore
    {
        public int ProgramCount { get; private set; }

        public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
            PlacedRange range, ScanOptions options, CancellationToken cancellationToken) =>
            stored.Select(static key => KeyValuePair.Create(key, Array.Empty<byte>())).ToAsyncEnumerable();

        public IAsyncEnumerable<IScanResult> TryPushDown(PlacedRange placed, IScanPushdown program, CancellationToken cancellationToken)
        {
            KeyRange range = placed.Keys;
            ProgramCount++;
            IScanResult page = program.Begin();
            foreach (byte[] key in stored.Where(key => range.Contains(key)))
                page.Add(key, []);
            return new[] { page }.ToAsyncEnumerable();
        }

        public ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
            throw new NotSupportedException();

        public Guid NextRowId() => throw new NotSupportedException();
    }
}
