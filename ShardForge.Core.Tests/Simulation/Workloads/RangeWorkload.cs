namespace ShardForge.Tests.Simulation;

/// <summary>Small ranges of keys that one client fills and then deletes. Others see all keys of a range, or none.</summary>
internal sealed class RangeWorkload : Workload
{
    private const int Keys = 6;

    private readonly List<Cart> _carts = [];

    public override IEnumerable<Func<Client, Task>> Roles => [ShopAsync, LookAsync];

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        foreach (Cart cart in _carts)
            await CountAsync(db, cart);
    }

    private static async Task CountAsync(ShardForgeCluster db, Cart cart)
    {
        (Outcome filled, Outcome deleted) = (cart.Filled, cart.Deleted);
        int count = await db.ScanStringsAsync($"{cart.Name}/").CountAsync();
        bool mayBeFull = cart.Filled != Outcome.NotDone && deleted != Outcome.Done;
        bool mayBeEmpty = filled != Outcome.Done || cart.Deleted != Outcome.NotDone;
        if (!(count == Keys && mayBeFull) && !(count == 0 && mayBeEmpty))
            Report.Fail($"The range {cart.Name} has {count} of {Keys} keys. Its filling is {cart.Filled}, its deletion {cart.Deleted}.");
    }

    private Task LookAsync(Client client) => _carts.Count == 0 ? Task.CompletedTask : client.CallAsync("scans a recent range",
        CallKind.Reads, _ => CountAsync(client.Db, _carts[^Math.Min(_carts.Count, client.Dice.Between(1, 6))]));

    private async Task ShopAsync(Client client)
    {
        Cart cart = new($"cart/{_carts.Count}");
        _carts.Add(cart);
        cart.Filled = await client.CallAsync($"fills {cart.Name}", CallKind.Writes, stop => client.Db.RunInTransactionAsync(
            async (all, token) =>
            {
                for (int key = 0; key < Keys; key++)
                    await all.PutAsync($"{cart.Name}/{key}", "item", token);
            }, cancellationToken: stop));
        if (cart.Filled != Outcome.Done || client.Dice.OneIn(4))
            return;
        cart.Deleted = Outcome.Unknown;
        cart.Deleted = await client.CallAsync($"deletes {cart.Name}", CallKind.Writes, async token =>
        {
            if (await client.Db.DeleteRangeAsync($"{cart.Name}/", $"{cart.Name}0", token) is not Keys and var count)
                Report.Fail($"{client.Name} is told that it has deleted {count} of the {Keys} keys of {cart.Name}.");
        });
    }

    private sealed class Cart(string name)
    {
        public string Name => name;

        public Outcome Filled { get; set; }

        public Outcome Deleted { get; set; } = Outcome.NotDone;
    }
}
