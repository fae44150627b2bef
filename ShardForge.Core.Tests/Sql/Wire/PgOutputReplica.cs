using System.Buffers.Binary;
using System.Text;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>
/// A subscriber of one table, whose first column is its key and whose second is unique. It applies messages of <c>pgoutput</c> in text
/// format, and throws <see cref="InvalidDataException"/> where PostgreSQL's subscriber would find a conflict.
/// </summary>
internal sealed class PgOutputReplica
{
    private const string Unchanged = "\0";

    private Dictionary<string, string?[]> _rows = new(StringComparer.Ordinal);

    /// <summary>The position after the last transaction that was applied.</summary>
    public ulong Position { get; private set; }

    public IEnumerable<string> Rows => _rows.Values.Select(static row => string.Join('|', row)).Order(StringComparer.Ordinal);

    /// <summary>Starts to read one stream. A transaction that it leaves open is rolled back, and one that was applied is skipped.</summary>
    public Reader Open() => new(this);

    internal sealed class Reader(PgOutputReplica replica)
    {
        private readonly List<(Func<string?[], bool>? IsOld, string?[]? Row)> _changes = [];
        private readonly Dictionary<int, List<int>> _identities = [];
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
                    List<int> identity = _identities[BinaryPrimitives.ReadInt32BigEndian(Take(ref bytes, 4))] = [];
                    Take(ref bytes, bytes.IndexOf((byte)0) + 1);
                    Take(ref bytes, bytes.IndexOf((byte)0) + 2);
                    for (int i = 0, count = BinaryPrimitives.ReadInt16BigEndian(Take(ref bytes, 2)); i < count; i++)
                    {
                        if (Take(ref bytes, bytes[1..].IndexOf((byte)0) + 10)[0] == 1)
                            identity.Add(i);
                    }

                    break;
                case 'T':
                    Take(ref bytes, (4 * BinaryPrimitives.ReadInt32BigEndian(bytes)) + 5);
                    _changes.Add((null, null));
                    break;
                case 'C':
                    Commit(BinaryPrimitives.ReadUInt64BigEndian(Take(ref bytes, 25)[9..]));
                    break;
                case var kind:
                    List<int> key = _identities[BinaryPrimitives.ReadInt32BigEndian(Take(ref bytes, 4))];
                    bool hasTwo = Take(ref bytes, 1)[0] != 'N' && kind == 'U';
                    string?[] old = ReadTuple(ref bytes), row = hasTwo && Take(ref bytes, 1)[0] == 'N' ? ReadTuple(ref bytes) : old;
                    _changes.Add((kind == 'I' ? null : stored => key.TrueForAll(i => stored[i] == old[i]), kind == 'D' ? null : row));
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
                row[i] = (char)Take(ref bytes, 1)[0] switch
                {
                    't' when BinaryPrimitives.ReadInt32BigEndian(Take(ref bytes, 4)) is var length =>
                        Encoding.UTF8.GetString(Take(ref bytes, length)),
                    'u' => Unchanged,
                    _ => null,
                };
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
            foreach ((Func<string?[], bool>? isOld, string?[]? sent) in _changes)
            {
                if (isOld is null && sent is null)
                    rows.Clear();
                string?[]? old = isOld is null ? null : rows.Values.FirstOrDefault(isOld);
                Require(isOld is null || (old is not null && rows.Remove(old[0]!)), $"The commit at {end} changes a missing row.");
                string?[]? row = sent?.Select((value, i) => value == Unchanged ? old![i] : value).ToArray();
                Require(row is null || (rows.Values.All(other => other[1] != row[1]) && rows.TryAdd(row[0]!, row)),
                    $"The commit at {end} duplicates a value of row {row?[0]}.");
            }

            return rows;
        }
    }
}
