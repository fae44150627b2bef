using System.Text;

namespace ShardForge.Tests.Simulation;

/// <summary>More data than the memtables and caches hold, so that reads go to SSTables of all levels, past long runs of deletes.</summary>
/// <remarks>A transaction fills or empties a whole shelf of keys. Each value follows from its key and its round.</remarks>
internal sealed class ShelfWorkload(Dice dice) : Workload
{
    private const int Shelves = 10;

    private readonly int _width = dice.Pick(8, 30, 80), _shelfBytes = dice.Pick(3_000, 12_000);

    // The rounds of each shelf follow each other, and an even one leaves it empty.
    private readonly int[] _acknowledged = new int[Shelves];

    public override IEnumerable<Func<Client, Task>> Roles => [RestockAsync, BrowseAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        for (int shelf = 0; shelf < Shelves; shelf++)
            await RestockAsync(db, shelf, empties: false, CancellationToken.None);
        if (dice.OneIn(2))
            await db.Admin.CompactAsync();
    }

    public override Task CheckAsync(ShardForgeCluster db, ISqlSession sql) => BrowseAsync(db, 0, Shelves, CancellationToken.None);

    private static string KeyOf(int shelf, int place) => $"shelf/{shelf}/{place:000}";

    private static string RoundKeyOf(int shelf) => $"shelf-round/{shelf}";

    private string ValueOf(int shelf, int place, int round) =>
        $"{round}" + new Dice((ulong)HashCode.Combine(shelf, place, round)).Letters(_shelfBytes / _width);

    private Task RestockAsync(Client client)
    {
        // Half of the shelves are left alone, and so grow old.
        (int shelf, bool empties) = (client.Dice.Below(Shelves / 2), client.Dice.OneIn(2));
        return client.CallAsync($"{(empties ? "empties" : "fills")} shelf {shelf}", CallKind.Writes | CallKind.MayConflict,
            token => RestockAsync(client.Db, shelf, empties, token));
    }

    private async Task RestockAsync(ShardForgeCluster db, int shelf, bool empties, CancellationToken token)
    {
        await using ShardForgeTransaction transaction = await db.BeginTransactionAsync(null, token);
        int round = int.Parse(await transaction.GetStringAsync(RoundKeyOf(shelf), cancellationToken: token) ?? "0") + 1;
        round += round % 2 == 0 == empties ? 0 : 1;
        await transaction.PutAsync(RoundKeyOf(shelf), $"{round}", token);
        for (int place = 0; place < _width; place++)
        {
            await (empties ? transaction.DeleteAsync(KeyOf(shelf, place), token)
                : transaction.PutAsync(KeyOf(shelf, place), ValueOf(shelf, place, round), token));
        }

        await transaction.CommitAsync(token);
        _acknowledged[shelf] = Math.Max(_acknowledged[shelf], round);
    }

    private Task BrowseAsync(Client client)
    {
        int first = client.Dice.Below(Shelves), end = Math.Min(Shelves, first + client.Dice.Pick(1, 1, 3));
        return client.CallAsync($"browses the shelves from {first} to {end - 1}", CallKind.Reads,
            token => BrowseAsync(client.Db, first, end, token));
    }

    private async Task BrowseAsync(ShardForgeCluster db, int first, int end, CancellationToken token)
    {
        int[] before = [.. _acknowledged];
        await using ShardForgeTransaction snapshot = await db.BeginTransactionAsync(null, token);
        List<(string Key, string? Value)> due = [];
        for (int shelf = first; shelf < end; shelf++)
        {
            int round = int.Parse(await snapshot.GetStringAsync(RoundKeyOf(shelf), cancellationToken: token) ?? "0");
            if (round < before[shelf])
                Report.Fail($"The key {RoundKeyOf(shelf)} has {round}, although {before[shelf]} was acknowledged.");
            for (int place = 0; place < _width; place++)
                due.Add((KeyOf(shelf, place), round % 2 == 0 ? null : ValueOf(shelf, place, round)));
        }

        if (dice.OneIn(3))
        {
            due = [.. dice.Some(due, dice.Pick(2, 50))];
            byte[]?[] values = await snapshot.GetManyAsync([.. due.Select(static each => each.Key)], cancellationToken: token);
            Compare(due, [.. due.Zip(values, static (each, value) => (each.Key, value is null ? null : Encoding.UTF8.GetString(value)))]);
            return;
        }

        ScanOptions options = new() { Reverse = dice.OneIn(2), Limit = dice.Pick<int?>(null, null, 1, 30) };
        KeyRange range = KeyRange.Between(Encoding.UTF8.GetBytes(KeyOf(first, 0)), Encoding.UTF8.GetBytes(KeyOf(end - 1, _width)));
        List<(string, string?)> found = await snapshot.ScanAsync(range, options, token)
            .Select(static each => (Encoding.UTF8.GetString(each.Key), (string?)Encoding.UTF8.GetString(each.Value))).ToListAsync(token);
        if (options.Reverse)
            due.Reverse();
        Compare([.. due.Where(static each => each.Value is not null).Take(options.Limit ?? int.MaxValue)], found);
    }

    private static void Compare(List<(string Key, string? Value)> due, List<(string Key, string? Value)> found)
    {
        for (int i = 0; i < Math.Max(due.Count, found.Count); i++)
        {
            if (due.ElementAtOrDefault(i) != found.ElementAtOrDefault(i))
                Report.Fail($"A read of the shelves finds {found.ElementAtOrDefault(i)} in place of {due.ElementAtOrDefault(i)}.");
        }
    }
}
