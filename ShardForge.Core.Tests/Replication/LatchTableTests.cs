using ShardForge.Replication.Leaders;

namespace ShardForge.Tests.Replication;

public sealed class LatchTableTests
{
    [Test]
    public void The_latch_table_matches_a_dictionary_when_collisions_wrap_around_its_end([Range(1, 3)] int seed)
    {
        System.Random random = new(seed);
        ulong[] hashes = [.. Enumerable.Range(0, 200).Select(i => ((ulong)random.NextInt64(-6, 6) << 33) + (ulong)i)];
        LatchTable table = new();
        Dictionary<ulong, object> model = [];

        for (int step = 0; step < 5_000; step++)
        {
            ulong hash = hashes[random.Next(Math.Min(hashes.Length, 10 + (step / 10)))];
            if (random.Next(2) == 0)
            {
                model.TryAdd(hash, step);
                Assert.That(table.GetOrAdd(hash, step), Is.EqualTo(model[hash]));
            }
            else
            {
                Assert.That(table.Remove(hash), Is.EqualTo(model.Remove(hash, out object? removed) ? removed : null));
            }

            Assert.That(hashes.Where(each => !Equals(table[each], model.GetValueOrDefault(each))), Is.Empty, $"seed {seed}, step {step}");
        }
    }
}
