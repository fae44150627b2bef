using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.Execution;

internal sealed class PushdownScanTests
{
    [Test]
    public async Task A_page_without_a_filter_stops_at_the_next_row_after_cancellation()
    {
        using CancellationTokenSource cancel = new();
        await using StatementRun run =
            new() { Parameters = [], Context = EvaluationContext.Default, Store = null!, Width = 0, Cancellation = cancel.Token };
        PushdownProgram.Page page = new(new PushdownProgram(new RowDecoder(0, [], []), [], CollectStage.Instance, [], run));
        page.Add([], []);
        await cancel.CancelAsync();
        Assert.That(() => page.Add([], []), Throws.TypeOf<OperationCanceledException>());
    }
}
