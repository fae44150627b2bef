using ShardForge.Sql;

namespace ShardForge.Tests.Simulation;

/// <summary>Transfers between accounts. Every query and every set of the table's feed must keep the total.</summary>
internal sealed class TransferWorkload(Dice dice) : Workload
{
    private const int Accounts = 8, Balance = 100;

    private readonly string _key = dice.Pick("id", "number");
    private readonly Outcomes _transfers = new("transfer");

    public override IEnumerable<Func<Client, Task>> Roles => [TransferAsync, SumAsync, FollowAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync($"""
        create table accounts (id int primary key, balance int); create index on accounts (balance);
        insert into accounts select i, {Balance} from generate_series(0, {Accounts - 1}) i;
        create table transfers (id int, source int references accounts, target int references accounts, amount int,
            number bigint generated always as identity, primary key ({_key}))
        """);

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        _transfers.Check((await sql.QueryAsync("select id from transfers")).Select(static row => row[0]));
        long? wrong = await sql.NumberAsync($"""
            select id from accounts a where balance <> {Balance} + coalesce((select sum(amount) from transfers where target = a.id), 0)
                - coalesce((select sum(amount) from transfers where source = a.id), 0)
            """);
        if (wrong is not null)
            Report.Fail($"The balance of account {wrong} does not agree with its transfers.");
    }

    private static void CheckTotal(long? total, Client client)
    {
        if (total != Accounts * Balance)
            Report.Fail($"For {client.Name}, the accounts add up to {total}.");
    }

    private static Task SumAsync(Client client) =>
        client.SqlAsync("adds up the accounts", CallKind.Reads,
            async sql => CheckTotal(await sql.NumberAsync("select sum(balance) from accounts"), client));

    private static Task FollowAsync(Client client) => client.Node.Process.Host.Index % 3 != 1 ? Task.CompletedTask
        : client.CallAsync("follows the accounts", CallKind.Endless, async token =>
        {
            FeedPosition start = await client.Db.GetFeedPositionAsync(token);
            int[] balances = new int[Accounts];
            await foreach (TableRow row in client.Db.Sql.ReadTableAsync("accounts", start, token))
                balances[row.Get<int>("id")] = row.Get<int>("balance");
            await foreach (TableChangeSet set in client.Db.Sql.WatchTableAsync("accounts", start, null, token))
            {
                if (set.IsReset && ErrorJudge.Since(TimeSpan.Zero).HasFlag(Effects.Rewrite))
                    return;
                foreach (TableRowChange change in set.Changes)
                {
                    if (balances[change.Row.Get<int>("id")] != change.Old?.Get<int>("balance"))
                        Report.Fail($"The feed of {client.Name} has missed a change of account {change.Row["id"]} before {set.Position}.");
                    balances[change.Row.Get<int>("id")] = change.Row.Get<int>("balance");
                }

                CheckTotal(balances.Sum(), client);
            }
        });

    // The rows are locked in the order of their ids, so there is no deadlock.
    private async Task TransferAsync(Client client)
    {
        int[] pair = [.. client.Dice.Some(Enumerable.Range(0, Accounts), 2).Order()];
        (int id, int amount) = (_transfers.Add(), client.Dice.Between(-9, 9));
        string level = client.Dice.Pick("read committed", "read committed", "repeatable read", "serializable");
        CallKind kind = level == "read committed" ? CallKind.Writes : CallKind.Writes | CallKind.MayConflict;
        Query[] steps =
        [
            new($"begin isolation level {level}"), new("update accounts set balance = balance - $2 where id = $1", pair[0], amount),
            new("update accounts set balance = balance + $2 where id = $1", pair[1], amount),
            new("insert into transfers values ($1, $2, $3, $4)", id, pair[0], pair[1], amount), new("commit"),
        ];
        _transfers[id] = await client.SqlAsync($"makes transfer {id} from {pair[0]} to {pair[1]} at {level}", kind, async sql =>
        {
            // A batch takes its locks and numbers ahead (R83).
            if (client.Dice.OneIn(3))
            {
                await sql.RunAsync(level == "read committed" && client.Dice.OneIn(2) ? steps[1..^1] : steps);
                return;
            }

            foreach (Query step in steps)
            {
                if (step == steps[2] && client.Dice.OneIn(5))
                    await sql.QueryAsync($"savepoint s; update accounts set balance = 0 where id = {pair[0]}; rollback to s");
                if (step == steps[^1] && client.Dice.OneIn(5))
                    await client.LingerAsync();
                await sql.RunAsync(step);
            }
        });
    }
}
