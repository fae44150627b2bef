using System.Text;

namespace ShardForge.Tests.Simulation;

/// <summary>Transactions lock keys one by one, and add their number to each.</summary>
/// <remarks>In half of the runs they lock in any order, and every deadlock must be found, because no timeout ends it.</remarks>
internal sealed class KeyLockWorkload(Dice dice) : Workload
{
    private const int Keys = 4;

    private readonly bool _hasOrder = dice.OneIn(2);
    private readonly Outcomes[] _guests = [.. Enumerable.Range(0, Keys).Select(static key => new Outcomes($"guest of key {key}"))];

    public override IEnumerable<Func<Client, Task>> Roles => [VisitAsync];

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        for (int key = 0; key < Keys; key++)
            _guests[key].Check((await db.GetStringAsync($"guests/{key}"))?.Split(' ') ?? []);
    }

    private async Task VisitAsync(Client client)
    {
        int[] some = client.Dice.Some(Enumerable.Range(0, Keys), client.Dice.Between(1, 3));
        (int Key, int Guest)[] visits = [.. (_hasOrder ? [.. some.Order()] : some).Select(key => (key, _guests[key].Add()))];
        CallKind kind = CallKind.Writes | (_hasOrder ? default : CallKind.MayDeadlock)
            | (client.Dice.OneIn(4) ? CallKind.Impatient : default);
        Outcome outcome = await client.CallAsync($"locks and extends the keys {string.Join(' ', visits)}", kind, async token =>
        {
            await using ShardForgeTransaction transaction =
                await client.Db.BeginTransactionAsync(new() { Timeout = 2 * World.RecoveryLimit }, token);
            foreach ((int key, int guest) in visits)
            {
                byte[]? guests = await transaction.GetForUpdateAsync($"guests/{key}", token);
                await transaction.PutAsync($"guests/{key}", $"{Encoding.UTF8.GetString(guests ?? [])}{guest} ", token);
                await (client.Dice.OneIn(8) ? client.LingerAsync() : Task.CompletedTask);
            }

            await transaction.CommitAsync(token);
        });
        foreach ((int key, int guest) in visits)
            _guests[key][guest] = outcome;
    }
}
