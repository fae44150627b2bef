using ShardForge.Common;

namespace ShardForge.Tests.Common;

/// <summary>The fast paths for short keys must give the same results as the runtime's routines.</summary>
public sealed class ShortBytesTests
{
    [Test]
    public void Keys_of_any_two_lengths_that_differ_anywhere_compare_as_bytes()
    {
        byte[] all = [.. Enumerable.Range(100, 50).Select(static each => (byte)each)];
        IEnumerable<byte[]> changed =
            Enumerable.Range(0, all.Length).Select(at => (byte[])[.. all[..at], (byte)(at % 2 * 255), .. all[(at + 1)..]]);
        IEnumerable<string> wrong =
            from other in changed.Append(all)
            from left in Enumerable.Range(0, all.Length + 1).Select(length => all[..length])
            from right in Enumerable.Range(0, all.Length + 1).Select(length => other[..length])
            let order = Math.Sign(left.AsSpan().SequenceCompareTo(right))
            where Math.Sign(ShortBytes.Compare(left, right)) != order || ShortBytes.AreEqual(left, right) != (order == 0)
            select $"{Convert.ToHexString(left)} {Convert.ToHexString(right)}";
        Assert.That(wrong.Take(3), Is.Empty);
    }

    [Test]
    public void A_copy_writes_nothing_past_its_end()
    {
        for (int length = 0; length <= 50; length++)
        {
            byte[] source = [.. Enumerable.Range(1, length).Select(static each => (byte)each)], target = new byte[64];
            ShortBytes.Copy(source, target);
            Assert.That(target, Is.EqualTo(source.Concat(new byte[64 - length])));
        }
    }
}
