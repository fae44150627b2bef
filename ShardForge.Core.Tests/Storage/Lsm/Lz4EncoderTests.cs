using K4os.Compression.LZ4;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Tests.Storage.Lsm;

internal sealed class Lz4EncoderTests
{
    [Test]
    public void The_library_reads_every_block_back_and_would_not_make_them_much_shorter()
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
                ours += bytes;
                theirs += LZ4Codec.Encode(block, encoded);
            }
        }

        Assert.That(ours, Is.LessThan(theirs * 1.15));
    }

    // Random bytes, in turn with copies of earlier ones that may overlap themselves.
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
