using ShardForge.Common;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Tests that parts of an SSTable whose checksums are valid are still checked before they are followed.</summary>
public sealed unsafe class MalformedBlockTests
{
    // A block is written as its entries, its restarts, and the last eight bytes of its tail.
    [TestCase("000100 61 010100 62", "0000", "02000000 08 00 FF 00", ExpectedResult = "a ab")]
    [TestCase("000100 61", "0000", "FFFFFFFF 08 00 FF 00", ExpectedResult = "tail")]
    [TestCase("000100 61", "0000", "01000000 00 00 FF 00", ExpectedResult = "tail")]
    [TestCase("000100 61 000000000000000000", "0000", "01000000 08 09 FF 00", ExpectedResult = "tail")]
    [TestCase("000100 61", "0000", "01000000 08 00 FF 02", ExpectedResult = "tail")]
    [TestCase("000100 61", "0000", "01000000 08 00 40 00", ExpectedResult = "tail")]
    [TestCase("000100 61", "0000", "04000000 01 00 FF 00", ExpectedResult = "tail")]
    [TestCase("000100 61", "0400", "01000000 08 00 FF 00", ExpectedResult = "entry")]
    [TestCase("000101 61", "0000", "01000000 08 00 FF 00", ExpectedResult = "entry")]
    [TestCase("010100 61", "0000", "01000000 08 00 FF 00", ExpectedResult = "entry")]
    [TestCase("000100 61 020100 62", "0000", "02000000 08 00 FF 00", ExpectedResult = "entry")]
    [TestCase("000100 61", "0000", "02000000 08 00 FF 00", ExpectedResult = "entry")]
    [TestCase("0001 FFFFFFFF0F 61", "0000", "01000000 08 00 FF 00", ExpectedResult = "entry")]
    [TestCase("0001 808080808000 61", "0000", "01000000 08 00 FF 00", ExpectedResult = "entry")]
    public string A_block_is_rejected_at_the_first_field_that_cannot_be_right(string entries, string restarts, string tail)
    {
        byte[] block = [.. Hex(entries), .. Hex(restarts), .. new byte[8], .. Hex(tail)];
        fixed (byte* bytes = block)
        {
            if (!BlockView.TryOpen(bytes, block.Length, out BlockView view))
                return "tail";
            BlockCursor cursor = new();
            cursor.Open(view);
            List<string> keys = [];
            try
            {
                for (cursor.SeekFirst(); cursor.IsValid; cursor.MoveNext())
                    keys.Add(System.Text.Encoding.ASCII.GetString(cursor.Key));
                return string.Join(' ', keys);
            }
            catch (InvalidDataException)
            {
                return "entry";
            }
        }
    }

    // The last byte is the compression type.
    [TestCase("6162 0202 80", null)]
    [TestCase("02 20 6162 01 81", null)]
    [TestCase("6162 00 80", typeof(CorruptionException))]
    [TestCase("6162 04 80", typeof(CorruptionException))]
    [TestCase("80 01", typeof(CorruptionException))]
    [TestCase("FFFFFFFF0F 01", typeof(CorruptionException))]
    [TestCase("03 20 6162 01", typeof(CorruptionException))]
    [TestCase("6162 02", typeof(ConfigurationException))]
    public void A_stored_block_needs_valid_padding_and_a_known_compression(string content, Type? error)
    {
        InMemoryFileSystem files = new();
        files.CreateDirectory("/db");
        using IFile file = files.Open("/db/7.sst", FileOpenMode.CreateNew);
        byte[] stored = [.. Hex(content), .. BitConverter.GetBytes(Crc32C.Append(TableFormat.BlockSeed(7, 16), Hex(content)))];
        Assert.That(() => Decode(7, 16), error is null ? Is.EqualTo("ab"u8.ToArray()) : Throws.InstanceOf(error));
        Assert.That(() => Decode(8, 16), Throws.InstanceOf<CorruptionException>(), "it belongs to another SSTable");
        Assert.That(() => Decode(7, 17), Throws.InstanceOf<CorruptionException>(), "it belongs to another place");

        byte[] Decode(ulong table, long offset)
        {
            StoredBlock block = BlockReader.Check(file, table, new(offset, stored.Length - TableFormat.BlockTrailerBytes), stored);
            byte[] target = new byte[block.ContentBytes];
            block.Decode(target);
            return target;
        }
    }

    // The blocks of this file of 1,000 bytes lie between the offsets 16 and 936.
    [TestCase(16, 192, 1, 6, true)]
    [TestCase(798, 64, 2, 16, true)]
    [TestCase(799, 64, 2, 6, false)]
    [TestCase(15, 64, 2, 6, false)]
    [TestCase(16, 192, 2, 6, false)]
    [TestCase(16, 65, 1, 6, false)]
    [TestCase(500, 64, 0, 6, false)]
    [TestCase(16, 64, 1, 0, false)]
    [TestCase(16, 64, 1, 17, false)]
    public void The_pages_of_a_filter_must_be_well_formed_and_within_the_file(int offset, int bytes, int count, int probes, bool isValid)
    {
        TableProperties properties = new() { Filter = new(offset, bytes), FilterPageCount = count, FilterProbes = probes };
        Assert.That(() => properties.GetFilterPages("7.sst", 1_000), isValid ? Throws.Nothing : Throws.InstanceOf<CorruptionException>());
    }

    private static byte[] Hex(string text) => Convert.FromHexString(text.Replace(" ", "", StringComparison.Ordinal));
}
