using Npgsql;
using ShardForge.Hosting;
using ShardForge.Sql;

namespace ShardForge.Samples.Shop;

/// <summary>Raises the price of a product by one for each new order of it.</summary>
internal sealed class Pricing(NpgsqlDataSource sql) : ITableConsumer
{
    public async Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken)
    {
        foreach (TableRowChange order in set.Changes.Where(static change => change.Old is null))
        {
            await using NpgsqlCommand raise = sql.CreateCommand("""update "Products" set "Price" = "Price" + 1 where "Id" = @id""");
            raise.Parameters.AddWithValue("id", order.Row.Get<string>("Product"));
            await raise.ExecuteNonQueryAsync(cancellationToken);
        }
    }
}
