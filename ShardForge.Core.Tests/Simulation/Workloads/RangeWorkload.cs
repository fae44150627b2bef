namespace ShardForge.Tests.Simulation;

/// <summary>Ranges of keys that one client fills and then deletes. Others see all keys of a range, or none.</summary>
/// <remarks>A range that may take several batches can be deleted in part, until a call has succeeded.</remarks>
internal sealed class RangeWorkload : Workload
{
    /// <summary>So many keys fit into one batch, whatever the limits are.</summary>
    private const int AtomicKeys = 6;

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
        bool mayBePart = cart.Keys > AtomicKeys && mayBeFull && cart.Deleted != Outcome.NotDone;
        if (!(count == cart.Keys ? mayBeFull : count == 0 ? mayBeEmpty : mayBePart))
            Report.Fail($"{cart.Name} has {count} of {cart.Keys} keys. Its filling is {cart.Filled}, its deletion {cart.Deleted}.");
    }

    private Task LookAsync(Client client) => _carts.Count == 0 ? Task.CompletedTask : client.CallAsync("scans a recent range",
        CallKind.Reads, _ => CountAsync(client.Db, _carts[^Math.Min(_carts.Count, client.Dice.Between(1, 6))]));

    private async Task ShopAsync(Client client)
    {
        Cart cart = new($"cart/{_carts.Count}", client.Dice.Pick(AtomicKeys, AtomicKeys, 45));
        _carts.Add(cart);
        cart.Filled = await client.CallAsync($"fills {cart.Name}", CallKind.Writes, stop => client.Db.RunInTransactionAsync(
            async (all, token) =>
            {
                for (int key = 0; key < cart.Keys; key++)
                    await all.PutAsync($"{cart.Name}/{key}", "item", token);
            }, cancellationToken: stop));
        if (cart.Filled != Outcome.Done || client.Dice.OneIn(4))
            return;
        cart.Deleted = Outcome.Unknown;
        Outcome outcome = await client.CallAsync($"deletes {cart.Name}", CallKind.Writes, async token =>
        {
            if (await client.Db.DeleteRangeAsync($"{cart.Name}/", $"{cart.Name}0", token) is var count && count != cart.Keys)
                Report.Fail($"{client.Name} is told that it has deleted {count} of the {cart.Keys} keys of {cart.Name}.");
        });
        cart.Deleted = cart.Keys > AtomicKeys && client.LastError is not null ? Outcome.Unknown : outcome;
    }

    private sealed class Cart(string name, int keys)
    {
        public string Name => name;

        public int Keys => keys;

        public Outcome Filled { get; set; }

        public Outcome Deleted { get; set; } = Outcome.NotDone;
    }
}
