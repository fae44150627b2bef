using System.Data.Common;
using System.Transactions;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Storage;
using Npgsql.EntityFrameworkCore.PostgreSQL;

namespace ShardForge.Samples;

// snippet: scope-retries
public sealed class ScopeRetries(ExecutionStrategyDependencies dependencies) : NpgsqlRetryingExecutionStrategy(dependencies)
{
    protected override bool ShouldRetryOn(Exception? exception) =>
        (exception is TransactionAbortedException ? exception.InnerException : exception)
            is DbException { IsTransient: true } or ShardForgeException { IsTransient: true } || base.ShouldRetryOn(exception);
}
// end

public static class ScopeRetriesSnippets
{
    public static async Task SellAsync(ShardForgeCluster db, DbContextOptionsBuilder ef, DbContext context)
    {
        // snippet: scope-retries
        ef.UseNpgsql(db.ConnectionString, npgsql => npgsql.ExecutionStrategy(dependencies => new ScopeRetries(dependencies)));
        // end

        // snippet: scope-retries
        await context.Database.CreateExecutionStrategy().ExecuteAsync(async () =>
        {
            context.ChangeTracker.Clear();      // each attempt makes its changes anew
            System.Transactions.TransactionOptions options = new() { IsolationLevel = System.Transactions.IsolationLevel.ReadCommitted };
            using TransactionScope scope = new(TransactionScopeOption.Required, options, TransactionScopeAsyncFlowOption.Enabled);
            await context.Database.ExecuteSqlAsync($"update stock set count = count - 1 where product = 'tea'");
            await db.AddAsync("sold/tea", 1);
            scope.Complete();
        });
        // end
    }
}
