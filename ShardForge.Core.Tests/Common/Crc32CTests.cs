using ShardForge.Common;

namespace ShardForge.Tests.Common;

public sealed class Crc32CTests
{
    [Test]
    public void The_check_value_is_that_of_the_standard() => Assert.That(Crc32C.Compute("123456789"u8), Is.EqualTo(0xE3069283));

    [Test]
    public void Every_length_agrees_with_the_bitwise_definition([Values(0u, 1u, 0xDEADBEEF)] uint seed, [Values(0, 3)] int offset)
    {
        byte[] bytes = new byte[5_000];
        new Random(offset).NextBytes(bytes);
        uint state = ~seed;
        for (int end = offset; end < bytes.Length; end++)
        {
            Assert.That(Crc32C.Append(seed, bytes.AsSpan(offset..end)), Is.EqualTo(~state), $"{end - offset} bytes");
            state ^= bytes[end];
            for (int bit = 0; bit < 8; bit++)
                state = (state >> 1) ^ ((state & 1) * 0x82F63B78);
        }
    }
}
