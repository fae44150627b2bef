using K4os.Compression.LZ4;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Tests.Storage.Lsm;

internal sealed class Lz4Tests
{
    [Test]
    public void The_reference_library_decodes_every_block_and_compresses_little_better()
    {
        int seed = TestContext.CurrentContext.Random.Next();
        TestContext.Out.WriteLine($"seed {seed}");
        Random random = new(seed);
        long ours = 0, theirs = 0;
        foreach (int length in Enumerable.Range(1, 600).Concat(Enumerable.Repeat(4_096, 100)).Concat([65_534, 65_535, 65_536]))
        {
            byte[][] blocks = [new byte[length], Make(random, length, 0), Make(random, length, 20), Make(random, length, 600)];
            foreach (byte[] block in blocks)
            {
                byte[] encoded = new byte[LZ4Codec.MaximumOutputSize(length)], decoded = new byte[length];
                int bytes = Lz4Encoder.Encode(block, encoded);
                if (LZ4Codec.Decode(encoded.AsSpan(0, bytes), decoded) != length || !decoded.AsSpan().SequenceEqual(block))
                    Assert.Fail($"A block of {length} bytes came back as another.");
                int theirBytes = Decodes(encoded.AsSpan(0, bytes), block) ? LZ4Codec.Encode(block, encoded) : 0;
                if (!Decodes(encoded.AsSpan(0, theirBytes), block))
                    Assert.Fail($"The own decoder does not give back a block of {length} bytes.");
                (ours, theirs) = (ours + bytes, theirs + theirBytes);
            }
        }

        Assert.That(ours, Is.LessThan(theirs * 1.15));
    }

    [Test]
    public void Corrupt_input_is_rejected_or_decoded_like_the_reference_library_and_never_overruns_the_target()
    {
        const int Margin = 64;
        int seed = TestContext.CurrentContext.Random.Next();
        TestContext.Out.WriteLine($"seed {seed}");
        Random random = new(seed);
        int refusedCount = 0;
        for (int round = 0; round < 20_000; round++)
        {
            byte[] block = Make(random, random.Next(1, 400), random.Next(2, 60)), encoded = new byte[LZ4Codec.MaximumOutputSize(block.Length)];
            int bytes = Lz4Encoder.Encode(block, encoded) - (round % 4 == 0 ? 1 : 0), length = block.Length + (round % 8 == 1 ? -1 : 0);
            encoded[random.Next(bytes)] = random.GetItems<byte>([0, 15, 240, 255, (byte)random.Next(256)], 1)[0];
            byte[] ours = new byte[length + (2 * Margin)], theirs = new byte[length];
            bool isRead = Lz4Decoder.TryDecode(encoded.AsSpan(0, bytes), ours.AsSpan(Margin, length));
            refusedCount += isRead ? 0 : 1;
            if (ours.AsSpan(0, Margin).ContainsAnyExcept((byte)0) || ours.AsSpan(Margin + length).ContainsAnyExcept((byte)0))
                Assert.Fail($"Round {round} wrote beside its target.");
            if (isRead && LZ4Codec.Decode(encoded.AsSpan(0, bytes), theirs) == length && !ours.AsSpan(Margin, length).SequenceEqual(theirs))
                Assert.Fail($"Round {round} was read in another way.");
        }

        Assert.That(refusedCount, Is.InRange(5_000, 19_000));
    }

    [TestCase("10 61 02 00 00", TestName = "A match before the block is refused")]
    [TestCase("10 61 00 00 00", TestName = "A match at no distance is refused")]
    [TestCase("10 61 01 00", TestName = "A block that ends with a match is refused")]
    [TestCase("40 61 61 61 61", TestName = "A block that is too short is refused")]
    [TestCase("F0 FF FF", TestName = "A block that ends inside a count is refused")]
    public void Input_that_is_not_a_valid_block_of_five_bytes_is_rejected(string hex) =>
        Assert.That(Lz4Decoder.TryDecode(Convert.FromHexString(hex.Replace(" ", "", StringComparison.Ordinal)), new byte[5]), Is.False);

    private static bool Decodes(ReadOnlySpan<byte> encoded, byte[] block)
    {
        byte[] decoded = new byte[block.Length];
        return Lz4Decoder.TryDecode(encoded, decoded) && decoded.AsSpan().SequenceEqual(block);
    }

    // Alternates random bytes with copies of earlier bytes, which may overlap themselves.
    private static byte[] Make(Random random, int length, int runMax)
    {
        byte[] block = new byte[length];
        random.NextBytes(block);
        for (int at = 1; runMax > 0 && at < length; at += random.Next(runMax))
        {
            int distance = 1 + random.Next(Math.Min(at, 300));
            for (int end = Math.Min(length, at + random.Next(runMax)); at < end; at++)
                block[at] = block[at - distance];
        }

        return block;
    }
}
