using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.Hosting;
using ShardForge.Hosting;
using ShardForge.Sql;

namespace ShardForge.Samples;

/// <summary>The example of a hosted consumer of a table.</summary>
public static class ConsumerSnippets
{
    public static void Register(HostApplicationBuilder builder)
    {
        // snippet: table-consumer
        builder.Services.AddShardForgeLeaderTableConsumer<Revenue>("Orders", name: "revenue");
        // end
    }

    // snippet: table-consumer
    public sealed class Revenue(DbContext store) : ITableConsumer
    {
        public async Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken)
        {
            if (set.IsReset)
            {
                decimal all = await set.ReadRowsAsync(cancellationToken).Select(PriceOf).SumAsync(cancellationToken);
                await store.Database.ExecuteSqlAsync($"update revenue set total = {all}", cancellationToken);
                return;
            }

            decimal more = set.Changes.Sum(change => PriceOf(change.New) - PriceOf(change.Old));
            await store.Database.ExecuteSqlAsync($"update revenue set total = total + {more}", cancellationToken);
        }

        private static decimal PriceOf(TableRow? order) => order?.Get<decimal>("Price") ?? 0;
    }
    // end

    public sealed class WithRetries(DbContext store) : ITableConsumer
    {
        public Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken) =>
            new Revenue(store).ConsumeAsync(set, cancellationToken);

        // snippet: consumer-strategy
        public Task WrapTransactionAsync(Func<Task> transaction) => store.Database.CreateExecutionStrategy().ExecuteAsync(transaction);
        // end
    }
}
