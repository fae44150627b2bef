using System.Buffers.Binary;
using System.Text;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>
/// A subscriber of one table, whose first column is its key and whose second is unique. It applies messages of <c>pgoutput</c> in text
/// format, and throws <see cref="InvalidDataException"/> where PostgreSQL's subscriber would find a conflict.
/// </summary>
internal sealed class PgOutputReplica
{
    private Dictionary<string, string?[]> _rows = new(StringComparer.Ordinal);

    /// <summary>The position after the last transaction that was applied.</summary>
    public ulong Position { get; private set; }

    public IEnumerable<string> Rows => _rows.Values.Select(static row => string.Join('|', row)).Order(StringComparer.Ordinal);

    /// <summary>Starts to read one stream. A transaction that it leaves open is rolled back, and one that was applied is skipped.</summary>
    public Reader Open() => new(this);

    internal sealed class Reader(PgOutputReplica replica)
    {
        private readonly List<(string? OldKey, string?[]? Row)> _changes = [];
        private ulong _lastCommit;

        /// <returns>The bytes after the message.</returns>
        public ReadOnlySpan<byte> Read(ReadOnlySpan<byte> bytes)
        {
            switch ((char)Take(ref bytes, 1)[0])
            {
                case 'B':
                    Take(ref bytes, 20);
                    Require(_changes.Count == 0, "A transaction begins inside another one.");
                    break;
                case 'R':
                    Take(ref bytes, 4);
                    Take(ref bytes, bytes.IndexOf((byte)0) + 1);
                    Take(ref bytes, bytes.IndexOf((byte)0) + 2);
                    for (int count = BinaryPrimitives.ReadInt16BigEndian(Take(ref bytes, 2)); count > 0; count--)
                        Take(ref bytes, bytes[1..].IndexOf((byte)0) + 10);
                    break;
                case 'T':
                    Take(ref bytes, (4 * BinaryPrimitives.ReadInt32BigEndian(bytes)) + 5);
                    _changes.Add((null, null));
                    break;
                case 'C':
                    Commit(BinaryPrimitives.ReadUInt64BigEndian(Take(ref bytes, 25)[9..]));
                    break;
                case var kind:
                    Take(ref bytes, 5);
                    string?[] row = ReadTuple(ref bytes);
                    _changes.Add((kind == 'I' ? null : row[0], kind == 'D' ? null : row));
                    break;
            }

            return bytes;
        }

        private static ReadOnlySpan<byte> Take(scoped ref ReadOnlySpan<byte> bytes, int count)
        {
            ReadOnlySpan<byte> taken = bytes[..count];
            bytes = bytes[count..];
            return taken;
        }

        private static string?[] ReadTuple(ref ReadOnlySpan<byte> bytes)
        {
            string?[] row = new string?[BinaryPrimitives.ReadInt16BigEndian(Take(ref bytes, 2))];
            for (int i = 0; i < row.Length; i++)
            {
                if (Take(ref bytes, 1)[0] == 't' && BinaryPrimitives.ReadInt32BigEndian(Take(ref bytes, 4)) is var length)
                    row[i] = Encoding.UTF8.GetString(Take(ref bytes, length));
            }

            return row;
        }

        private static void Require(bool condition, string problem)
        {
            if (!condition)
                throw new InvalidDataException(problem);
        }

        private void Commit(ulong end)
        {
            Require(end > _lastCommit, $"The commit at {end} comes after that at {_lastCommit}.");
            _lastCommit = end;
            if (end > replica.Position)
                (replica._rows, replica.Position) = (Apply(end), end);
            _changes.Clear();
        }

        private Dictionary<string, string?[]> Apply(ulong end)
        {
            Dictionary<string, string?[]> rows = new(replica._rows, StringComparer.Ordinal);
            foreach ((string? key, string?[]? row) in _changes)
            {
                if (key is null && row is null)
                    rows.Clear();
                Require(key is null || rows.Remove(key), $"The commit at {end} changes row {key}, which does not exist.");
                Require(row is null || (rows.Values.All(other => other[1] != row[1]) && rows.TryAdd(row[0]!, row)),
                    $"The commit at {end} duplicates a value of row {row?[0]}.");
            }

            return rows;
        }
    }
}
