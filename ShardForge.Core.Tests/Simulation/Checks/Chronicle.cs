using System.Runtime.CompilerServices;
using System.Text;
using System.Text.RegularExpressions;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Tests.Simulation;

/// <summary>The history of every key and transaction: calls, log entries, flushes and compactions. A failure shows its part.</summary>
/// <remarks>It is kept only when a seed that has failed runs again, and changes nothing in that run.</remarks>
internal static class Chronicle
{
    private static readonly List<Line> s_lines = [];
    private static (SstWriter? Writer, bool IsFlush) s_table;

    public static bool IsKept { get; private set; }

    private static bool Applies => IsKept && Invariants.Apply;

    public static void Reset(bool isKept)
    {
        IsKept = isKept;
        TableRows.Reset();
        s_lines.Clear();
    }

    public static void NoteEntry(ShardId shard, LogIndex index, KeyModel key, OperationId id, string deed, Timestamp at)
    {
        if (Applies)
            Note(key.Bytes, id, $"entry {index} of shard {shard} {deed}{(at.IsZero ? "" : $" {at}")}");
    }

    public static void NoteCall(ShardReplica replica, ShardRequest request, ShardResponse? response)
    {
        if (!Applies || response is null)
            return;
        string answer = $"with {response.Status} {response.Timestamp} in shard {replica.Shard}";
        (IEnumerable<ReadOnlyMemory<byte>> keys, OperationId id, string what) = request switch
        {
            GetRequest get => ([get.Key], default, $"a get at {get.ReadAt?.ToString() ?? "the newest"}"),
            GetManyRequest many => (many.Keys, default, $"a get of several keys at {many.ReadAt}"),
            ValidateRequest reads => (reads.ReadKeys, reads.Transaction, $"a validation from {reads.Start} to {reads.Commit}"),
            WriteRequest write =>
                (Enumerable.Range(0, write.Writes.Length).Select(i => write.Writes[i].Key), write.Id, $"the step {write.Step}"),
            _ => (Enumerable.Empty<ReadOnlyMemory<byte>>(), default(OperationId), ""),
        };
        foreach (ReadOnlyMemory<byte> key in keys)
            Note(key.ToArray(), id, $"answers {what} {answer}");
    }

    [Hook(typeof(SstWriter), nameof(SstWriter.Add), Kind = HookKind.Observes)]
    public static void NoteSSTable(SstWriter writer, ReadOnlySpan<byte> key, ulong trailer, ReadOnlySpan<byte> value)
    {
        // A backup writes SSTables too, with keys of another form and in files that have no such path.
        if (!Applies || !FileOf(writer).Path.Contains("/shards/", StringComparison.Ordinal) || MvccKey.SpaceOf(key) != KeySpace.Version)
            return;
        byte[] buffer = new byte[key.Length];
        if (MvccKey.TryReadUserKey(key, KeySpace.Version, buffer, out int length, out int prefixBytes) && key.Length > prefixBytes)
        {
            using Outside outside = new();
            if (s_table.Writer != writer)
                s_table = (writer, Environment.StackTrace.Contains(nameof(MemtableFlusher), StringComparison.Ordinal));
            Note(buffer[..length], default, $"{(s_table.IsFlush ? "flushes" : "compacts")} the version "
                + $"{MvccKey.ReadSuffix(key[prefixBytes..])} into {FileOf(writer).Path}");
        }
    }

    /// <summary>Returns a heading and the history of the keys, transactions or rows that a problem is about.</summary>
    public static string[] Explain(string problem)
    {
        HashSet<string> words = [.. Regex.Split(problem, @"[\s,;()'\[\]]+").Select(static word => word.TrimEnd('.', ':', '…'))];
        HashSet<OperationId> ids =
            [.. s_lines.Select(static line => line.Id).Distinct().Where(id => !id.IsNone && words.Contains($"{id}"))];
        HashSet<string> keys =
            [.. s_lines.Select(static line => line.Key).Distinct().Where(key => words.Contains(key) || words.Contains(HexOf(key)))];
        if (keys.Count + ids.Count == 0)
            keys = [.. TableRows.FindInQuestion(s_lines.Select(static line => line.Key).Distinct(), words, Scheduler.Current.Process)];
        string[] lines =
            [.. s_lines.Where(line => keys.Contains(line.Key) || ids.Contains(line.Id)).Select(static line => line.ToString())];
        return lines.Length == 0 ? [] : ["The history of the keys and transactions in question:", .. lines];
    }

    private static string HexOf(string key) => ByteOrder.Show(Encoding.Latin1.GetBytes(key)).Split('…')[0];

    private static void Note(byte[] key, OperationId id, string text) =>
        s_lines.Add(new(Scheduler.Now, Scheduler.Current.Process.Name, Encoding.Latin1.GetString(key), id, text));

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<file>P")]
    private static extern ref IFile FileOf(SstWriter writer);

    private sealed record Line(TimeSpan Time, string Who, string Key, OperationId Id, string Text)
    {
        public override string ToString() => $"{Time.TotalSeconds,12:F6}  {Who} "
            + $"{TableRows.Describe(Key) ?? (Key.All(static each => each is > ' ' and <= '~') ? Key : HexOf(Key))}: {Text}"
            + $"{(Id.IsNone ? "" : $", for {Id}")}";
    }
}
