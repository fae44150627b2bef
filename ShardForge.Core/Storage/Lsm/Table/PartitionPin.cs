namespace ShardForge.Storage.Lsm.Table;

/// <summary>The index partition that a reader of one SSTable has last used, if any. Its holder must release it.</summary>
internal unsafe struct PartitionPin
{
    private BlockPin _pin;
    private int _number;

    public readonly CachedBlock* Partition => _pin.Block;

    public readonly bool Holds(int number) => _pin.Block != null && _number == number;

    public void Replace(int number, BlockPin pin)
    {
        _pin.Release();
        _pin = pin;
        _number = number;
    }

    public void Release() => Replace(0, default);
}
