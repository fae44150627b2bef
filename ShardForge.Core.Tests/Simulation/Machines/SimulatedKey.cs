using System.Security.Cryptography;
using ShardForge.Backup;

namespace ShardForge.Tests.Simulation;

/// <summary>One of the host's keys, in a key service that fails now and then.</summary>
internal sealed class SimulatedKey(byte number, Dice dice, bool fails) : IKeyWrapper
{
    private const int Count = 3;

    public string KeyName => $"key-{number}";

    /// <summary>Draws the key of one start. The others count as earlier ones, so most restarts rotate the key.</summary>
    public static EncryptionOptions Draw(Dice dice, bool fails = true)
    {
        SimulatedKey[] keys = [.. Enumerable.Range(1, Count).Select(each => new SimulatedKey((byte)each, dice.Split(), fails))];
        SimulatedKey present = dice.Pick(keys);
        return new() { KeyWrapper = present, EarlierKeyWrappers = [.. keys.Where(each => each != present)] };
    }

    public ValueTask<byte[]> WrapAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
        new([number, .. Mask(key)]);

    public ValueTask<byte[]> UnwrapAsync(ReadOnlyMemory<byte> wrapped, CancellationToken cancellationToken = default) =>
        wrapped.Span[0] == number ? new(Mask(wrapped[1..])) : throw new CryptographicException("Another key has wrapped this one.");

    private byte[] Mask(ReadOnlyMemory<byte> bytes) => fails && dice.OneIn(16) ? throw new IOException("The key service is down.")
        : Array.ConvertAll(bytes.ToArray(), each => (byte)(each ^ number));
}
