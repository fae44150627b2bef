using System.Data.Common;
using ShardForge.Hosting;
using ShardForge.Sql;

namespace ShardForge.Tests.Compatibility;

/// <summary>Keeps the sum of the table payment in the table total, and counts its resets there.</summary>
internal sealed class TotalConsumer(ShardForgeCluster node) : ITableConsumer
{
    public async Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken)
    {
        long amount = set.IsReset ? await set.ReadRowsAsync(cancellationToken).Select(AmountOf).SumAsync(cancellationToken)
            : set.Changes.Sum(static change => AmountOf(change.New) - AmountOf(change.Old));
        await using DbCommand command = node.Sql.CreateCommand(set.IsReset
            ? FormattableString.Invariant($"update total set amount = {amount}, resets = resets + 1")
            : FormattableString.Invariant($"update total set amount = amount + ({amount})"));
        await command.ExecuteNonQueryAsync(cancellationToken);
    }

    private static long AmountOf(TableRow? payment) => payment?.Get<int>("amount") ?? 0;
}
