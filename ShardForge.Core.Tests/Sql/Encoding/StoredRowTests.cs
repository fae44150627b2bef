using System.Buffers;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.Encodings;

/// <summary>Tests the readers of stored rows against each other, and the pointers to values that are stored apart (R147).</summary>
public sealed class StoredRowTests
{
    [Test]
    public void A_short_row_with_256_values_keeps_them()
    {
        int[] ids = [.. Enumerable.Range(0, 256)];
        byte[] row = RowEncoding.Encode(
            1, ids, [.. ids.Select(static _ => SqlTypes.Int8)], [.. ids.Select(static id => SqlValue.From(id < 2 ? 7 : 0))]);

        Assert.That(new RowReader(row).Read(1, SqlTypes.Int8, out _), Is.EqualTo(StoredColumn.Value));
    }

    [Test]
    public void The_decoder_and_a_copy_of_some_columns_agree_with_what_was_encoded()
    {
        Random random = new(5);
        SqlType[] kinds = [SqlTypes.Int8, SqlTypes.Text, SqlTypes.Numeric];
        SqlType TypeOf(int id) => kinds[id % 3];
        SqlValue Next(int id) => random.Next(4) == 0 ? SqlValue.Null : (id % 3) switch
        {
            0 => SqlValue.From(random.NextInt64(long.MinValue, long.MaxValue) >> random.Next(64)),
            1 => SqlValue.From(new string("abé"[random.Next(3)], random.Next(40) == 0 ? 200 : random.Next(10))),
            _ => SqlValue.From(NumericText.Parse(random.Next(9) == 0 ? "NaN"
                : $"{random.NextInt64(long.MinValue, long.MaxValue) >> random.Next(64)}{random.Next(9)}e-{random.Next(3) * 70}")),
        };
        string Show(int id, SqlValue value) => value.IsNull ? "null" : TypeOf(id).Format.Format(value, EvaluationContext.Default);
        byte[] Encode(uint xmin, Dictionary<int, SqlValue> values) =>
            RowEncoding.Encode(xmin, [.. values.Keys], [.. values.Keys.Select(TypeOf)], [.. values.Values]);
        RepeatedTexts repeated = new();
        for (int round = 0; round < 300; round++)
        {
            // The ids above 255 have the same low byte as the first ones.
            int[] all = [.. Enumerable.Range(1, round % 50 == 0 ? 200 : random.Next(1, 40)), 257, 258, 259];
            Dictionary<int, SqlValue> written = all.Where(id => random.Next(6) > (id > 255 ? 4 : 0)).ToDictionary(static id => id, Next);
            StoredField[] fields = [.. all.Where(_ => random.Next(3) > 0)
                .Select((id, i) => new StoredField(id, TypeOf(id), i, Next(id)) { Repeated = repeated })];
            byte[] row = Encode(1, written), copy = new byte[row.Length];
            copy = copy[..new RowReader(row).CopyTo([.. fields.Select(static field => field.Id)], 2, copy)];

            foreach (byte[] stored in (byte[][])[row, copy])
            {
                SqlValue[] slots = [.. Enumerable.Repeat(SqlValue.From(99), fields.Length + 1)];
                new RowDecoder(0, [], fields) { XminSlot = fields.Length }.Read([], stored, slots);
                Assert.That(fields.Select(field => Show(field.Id, slots[field.Slot])),
                    Is.EqualTo(fields.Select(field => Show(field.Id, written.GetValueOrDefault(field.Id, field.Missing)))));
                Assert.That(slots[^1].Integer, Is.EqualTo(stored == row ? 1 : 2));
            }

            Assert.That(new RowReader(copy).HasValueBesides([.. fields.Select(static field => field.Id)]), Is.False);
        }
    }

    [TestCase(1, 255, 0x01)]
    [TestCase(1, 256, 0x11)]
    [TestCase(1, 65_535, 0x11)]
    [TestCase(1, 65_536, 0x21)]
    [TestCase(255, 1, 0x01)]
    [TestCase(256, 1, 0x11)]
    public void A_row_takes_the_narrowest_format_that_holds_its_ids_and_offsets(int id, int length, int format)
    {
        byte[] row = RowEncoding.Encode(1, [id], [SqlTypes.Bytea], [SqlValue.From(new byte[length])]);

        new RowReader(row).ReadBytes(id, out ReadOnlySpan<byte> bytes);
        Assert.That(((int)row[0], bytes.Length), Is.EqualTo((format, length)));
    }

    [Test]
    public void Only_values_above_the_limit_leave_the_row_and_only_a_reader_that_expects_pointers_gets_them()
    {
        const int Limit = LargeValue.InlineBytesMax;
        SqlType[] types = [SqlTypes.Int8, SqlTypes.Text, SqlTypes.Text, SqlTypes.Text, SqlTypes.Bytea, SqlTypes.Bytea];
        SqlValue[] values =
        [
            SqlValue.From(3), SqlValue.Null, SqlValue.From(new string('a', Limit)), SqlValue.From(new string('b', Limit + 1)),
            SqlValue.From(new byte[Limit + 2]), SqlValue.From(new byte[Limit]),
        ];
        MovedValues moved = new(new(KeyBytesMax: 10));
        Assert.That(moved.For(new byte[11]), Is.Null);

        byte[] row = RowEncoding.Encode(1, [0, 1, 2, 3, 4, 5], types, values, moved.For(new byte[10]));

        Assert.That(moved.Select(static each => (each.Pointer.ColumnId, each.Bytes.Length)), Is.EqualTo([(3, Limit + 1), (4, Limit + 2)]));
        Assert.That(RowEncoding.LargeValuesOf(row), Is.EqualTo(moved.Select(static each => each.Pointer)));
        Assert.That(RowEncoding.WholeBytesOf(row), Is.EqualTo(row.Length + (2 * Limit) + 3));
        Assert.That((new RowReader(row).KeyUpdates, new RowReader(row).HasValueBesides([2, 3, 4, 5])), Is.EqualTo((3L, false)));
        Assert.That(new RowReader(row).HasValueBesides([2, 3, 4]));
        Assert.Throws<CorruptionException>(() => new RowReader(row).Read(3, SqlTypes.Text, out _));
        RowDecoder Decoder(params int[] ids) => new(0, [], [.. ids.Select(id => new StoredField(id, types[id], id, default))]);
        Assert.That((Decoder(1, 2, 5).NeedsLargeValues(row), Decoder(2, 4).NeedsLargeValues(row)), Is.EqualTo((false, true)));
        SqlValue[] slots = new SqlValue[6];
        Assert.Throws<SqlException>(() => Decoder(3).Read([], row, slots));
        (Decoder(0, 1, 2, 3, 4, 5) with { KeepsPointers = true }).Read([], row, slots);
        Assert.That(RowEncoding.Encode(1, [0, 1, 2, 3, 4, 5], types, slots, moved), Is.EqualTo(row));
        Assert.That(moved, Has.Count.EqualTo(2), "a value that was not read is not written again");
    }

    [Test]
    public void A_pointer_owns_exactly_the_chunks_of_its_row_column_and_content()
    {
        static byte[] RowKey(byte id) => NamespaceKey.Create(KeyNamespace.Tables, [0x81, 0x6C, 0x81, 0x01, 0x81, id], new Slot(7));
        LargeValue value = new(2, 2 * LargeValue.ChunkBytes, 5);
        byte[] key = RowKey(1);

        Assert.That((value.ChunkCount, (value with { Length = value.Length + 1 }).ChunkCount), Is.EqualTo((2, 3)));
        Assert.That(Enumerable.Range(0, 3).Select(i => value.HasChunk(key, value.ChunkKeyOf(key, i))), Is.EqualTo([true, true, false]));
        foreach (LargeValue other in (LargeValue[])[value with { ColumnId = 1 }, value with { Hash = 4 }, value with { Hash = 6 }])
            Assert.That(value.HasChunk(key, other.ChunkKeyOf(key, 0)), Is.False);
        Assert.That(value.HasChunk(key, value.ChunkKeyOf(RowKey(2), 0)), Is.False);
        Assert.That(NamespaceKey.SlotOf(value.ChunkKeyOf(key, 1)), Is.EqualTo(new Slot(7)));
    }

    [Test]
    public void Invalid_rows_values_and_pointers_are_corruption()
    {
        // The rows have an unknown format, offsets that fall, an offset beyond the end, a long integer, and too short a header.
        string[] rows =
        [
            "03000000000100020107", "0100000000020001020201AABB", "0100000000020002030901AA",
            "010000000001000209010203040506070809", "21000000000000000000", "0100000000090002",
        ];
        RowDecoder decoder = new(0, [], [new StoredField(2, SqlTypes.Int8, 0, default)]);
        foreach (string row in rows)
            Assert.Throws<CorruptionException>(() => decoder.Read([], Convert.FromHexString(row), new SqlValue[1]), row);
        foreach (string numeric in (string[])["", "80", "81800100", "80800103", "808001"])
            Assert.Throws<CorruptionException>(() => StoredValue.Read(Convert.FromHexString(numeric), SqlTypes.Numeric), numeric);
        foreach (int length in (int[])[0, -1, LargeValue.BytesMax + 1])
        {
            ArrayBufferWriter<byte> pointer = new();
            new LargeValue(1, length, 0).Write(pointer);
            Assert.Throws<CorruptionException>(() => LargeValue.Read(1, pointer.WrittenSpan));
        }

        Assert.Throws<CorruptionException>(() => LargeValue.Read(1, [1, .. new byte[LargeValue.PointerBytes]]));
    }

    [Test]
    public void A_scan_shares_repeated_short_texts_and_never_confuses_different_ones()
    {
        RepeatedTexts texts = new();
        string first = texts.Decode("in the warehouse"u8);
        Assert.That(texts.Decode("in the warehouse"u8), Is.SameAs(first));
        string[] many = [.. Enumerable.Range(0, 3000).Select(static i => $"{new string("aé"[i % 2], i % 35)}{i % 1500}")];

        Assert.That(many.Select(text => texts.Decode(System.Text.Encoding.UTF8.GetBytes(text))), Is.EqualTo(many));
    }
}
