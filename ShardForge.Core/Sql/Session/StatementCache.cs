using System.Collections.Concurrent;
using System.IO.Hashing;
using System.Runtime.InteropServices;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>The plan cache: keeps parsed SQL texts and their plans, so that a repeated text is neither parsed nor planned again.</summary>
/// <remarks>
/// An entry is the <see cref="TextPlans"/> of one text under one set of settings, so each tenant has its own. Texts that differ only in
/// their constants have the same <em>form</em>. As in S3-FIFO (Yang et al. 2023), entries wait in queues, and a hit takes no lock:
/// <code>
/// fleeting   64 entries        a new text of a known form, which is probably never sent again
/// recent     1,024 entries     any other new text, and repeated ones whose form has no place left
/// kept       limited in bytes  repeated texts, up to 16 of a form
/// </code>
/// An entry that has run again when it reaches the head of its queue is promoted, and any other is evicted. Sets of hashes remember
/// the evicted ones, so that a text counts as repeated even if tens of thousands have come in between.
/// </remarks>
/// <param name="budgetBytes">The share of the node's memory budget.</param>
internal sealed class StatementCache(long budgetBytes)
{
    private const int TextLengthMax = 16_384, FleetingMax = 64, RecentMax = 1_024, KeptOfFormMax = 16, SeenMax = 32_768;
    private const long DefaultBytesMax = 256 * 1024 * 1024;

    // A rough estimate of the syntax tree and the plan, which grow with the text.
    private const int TextOverheadBytes = 2_048, BytesPerCharacter = 64;

    private readonly Lock _gate = new();
    private readonly ConcurrentDictionary<TextKey, PreparedText> _texts = new();
    private readonly Queue<Entry> _fleeting = new(), _recent = new(), _kept = new();
    private readonly Dictionary<ulong, int> _keptOfForms = [];
    private HashSet<ulong> _seen = [], _seenEarlier = [];
    private long _bytes;

    /// <summary>The limit on <see cref="Bytes"/>.</summary>
    public long BytesMax { get; } = Math.Min(budgetBytes, DefaultBytesMax);

    /// <summary>The estimated memory of the cached texts.</summary>
    public long Bytes => Volatile.Read(ref _bytes);

    /// <summary>
    /// The cache key. <paramref name="ParameterNames"/> joins the names in parameter order, and is empty for positional parameters.
    /// </summary>
    internal readonly record struct TextKey(string Text, string ParameterNames);

    private readonly record struct Entry(TextPlans Plans, ulong Form)
    {
        public TextKey Key => Plans.Text.Owner!.Value.Key;

        public long Bytes => TextOverheadBytes + ((long)BytesPerCharacter * Key.Text.Length);
    }

    /// <exception cref="SqlException">The text has a syntax error.</exception>
    public PreparedText Get(
        string text, IReadOnlyList<string>? parameterNames, SettingsView settings, CancellationToken cancellationToken = default)
    {
        if (text.Length > TextLengthMax)
            return Parse(text, parameterNames, key: null, cancellationToken);
        TextKey key = new(text, parameterNames is null ? "" : string.Join('\n', parameterNames));
        if (!_texts.TryGetValue(key, out PreparedText? prepared))
            prepared = _texts.GetOrAdd(key, Parse(text, parameterNames, key, cancellationToken));

        // A text stays for as long as it has an entry.
        prepared.PlansFor(settings);
        return prepared;
    }

    /// <summary>Adds an entry to the cache and to its text. Returns it, or the one that another session has just added.</summary>
    public TextPlans Add(TextPlans plans)
    {
        PreparedText text = plans.Text;
        ulong settings = Hash(plans.Settings, seed: 0), form = settings;
        for (int i = 0; i < text.Statements.Count; i++)
            form = unchecked((form * 31) + (ulong)text.Statements[i].Fingerprint);
        Entry entry = new(plans, form);
        ulong hash = Hash(entry.Key.Text, settings);
        lock (_gate)
        {
            if (text.Plans.TryGetValue(plans.Settings, out TextPlans? other))
                return other;
            for (_bytes += entry.Bytes; _bytes > BytesMax && _fleeting.Count + _recent.Count + _kept.Count > 0;)
                Advance(_fleeting.Count > 0 ? _fleeting : _recent.Count > _kept.Count / 8 ? _recent : _kept);
            text.Plans = text.Plans.Add(plans.Settings, plans);
            _texts.TryAdd(entry.Key, text);
            if (WasSeen(hash))
                Promote(entry);
            else
                (WasSeen(form) ? _fleeting : _recent).Enqueue(entry);
            while (_fleeting.Count > FleetingMax || _recent.Count > RecentMax)
                Advance(_fleeting.Count > FleetingMax ? _fleeting : _recent);
            return plans;
        }
    }

    /// <summary>Evicts the plans of a database that was dropped, which would keep its catalog in memory.</summary>
    public void Forget(DatabaseId database)
    {
        lock (_gate)
        {
            foreach (Queue<Entry> queue in (Queue<Entry>[])[_fleeting, _recent, _kept])
            {
                for (int left = queue.Count; left > 0; left--)
                {
                    if (queue.Peek().Plans.Database == database)
                        Evict(Take(queue));
                    else
                        queue.Enqueue(queue.Dequeue());
                }
            }
        }
    }

    // Unlike that of a string, this hash is the same in each process, so that a simulation repeats.
    private static ulong Hash(string text, ulong seed) => XxHash3.HashToUInt64(MemoryMarshal.AsBytes(text.AsSpan()), unchecked((long)seed));

    private bool WasSeen(ulong hash)
    {
        if (_seen.Count == SeenMax)
        {
            (_seen, _seenEarlier) = (_seenEarlier, _seen);
            _seen.Clear();
        }

        return !_seen.Add(hash) || _seenEarlier.Contains(hash);
    }

    private void Advance(Queue<Entry> queue)
    {
        Entry entry = Take(queue);
        if (entry.Plans.Runs < 2)
        {
            Evict(entry);
            return;
        }

        entry.Plans.Runs = 1;
        Promote(entry);
    }

    private Entry Take(Queue<Entry> queue)
    {
        Entry entry = queue.Dequeue();
        if (queue == _kept && --_keptOfForms[entry.Form] == 0)
            _keptOfForms.Remove(entry.Form);
        return entry;
    }

    private void Promote(Entry entry)
    {
        int count = _keptOfForms.GetValueOrDefault(entry.Form);
        (count < KeptOfFormMax ? _kept : _recent).Enqueue(entry);
        _keptOfForms[entry.Form] = Math.Min(count + 1, KeptOfFormMax);
    }

    private void Evict(Entry entry)
    {
        PreparedText text = entry.Plans.Text;
        _bytes -= entry.Bytes;
        if ((text.Plans = text.Plans.Remove(entry.Plans.Settings)).IsEmpty)
            _texts.TryRemove(KeyValuePair.Create(entry.Key, text));
    }

    private PreparedText Parse(string text, IReadOnlyList<string>? parameterNames, TextKey? key, CancellationToken cancellationToken)
    {
        Dictionary<string, int>? numbers = null;
        if (parameterNames is not null)
        {
            numbers = new Dictionary<string, int>(StringComparer.OrdinalIgnoreCase);
            for (int i = 0; i < parameterNames.Count; i++)
                numbers[parameterNames[i]] = i + 1;
        }

        using Interrupts.Scope scope = Interrupts.Watch(cancellationToken);
        HashSet<string>? names = numbers is null ? null : new(numbers.Keys, StringComparer.OrdinalIgnoreCase);
        return new(SqlParser.Parse(text, names, allowsPast: true), numbers)
        {
            Owner = key is null ? null : (this, key.Value),
        };
    }
}
