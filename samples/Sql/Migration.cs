using System.Data.Common;
using Dapper;
using ShardForge.Sql;

namespace ShardForge.Samples.Shop;

/// <summary>A change of the live tables, in one transaction, as a migration tool would make it on PostgreSQL.</summary>
internal sealed record Migration(string Name, string Sql)
{
    private const int AttemptsMax = 10;

    public static Migration IndexOrders { get; } = new("index orders", "create index orders_by_customer on orders (customer_id)");

    public static Migration PricesInCents { get; } = new("prices in cents", """
        alter table order_lines add column cents bigint;
        update order_lines set cents = price * 100;
        alter table order_lines drop column price
        """);

    public static Migration SwapPayments { get; } = new("swap payments", """
        lock table payments;
        create table new_payments (reference uuid primary key, amount numeric(12,2) not null check (amount > 0));
        insert into new_payments select reference, amount from payments;
        drop table payments;
        alter table new_payments rename to payments
        """);

    /// <summary>
    /// Applies the migration once. Its name is recorded in the same transaction, so a retry after an unknown outcome (40003) is safe.
    /// </summary>
    public async Task ApplyAsync(ShardForgeCluster node)
    {
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                await using DbConnection connection = await node.Sql.OpenConnectionAsync();
                await using DbTransaction transaction = await connection.BeginTransactionAsync();
                if (await connection.ExecuteAsync("insert into migrations values (@Name) on conflict do nothing", this, transaction) == 1)
                    await connection.ExecuteAsync(Sql, transaction: transaction);
                await transaction.CommitAsync();
                return;
            }
            catch (ShardForgeSqlException error) when ((error.IsTransient || error.SqlState == "40003") && attempt < AttemptsMax)
            {
                Console.WriteLine($"  the migration '{Name}' is retried after {error.SqlState}");
            }
        }
    }
}
