using System.Collections.Concurrent;
using System.Runtime.InteropServices;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>
/// A lazily built DFA that finds the positions where a match of a pattern can end, in one pass over the text. Thread-safe.
/// </summary>
/// <remarks>
/// A DFA state is the set of NFA states (<see cref="PatternNfa"/>) that the text so far can reach. Each transition is computed once and
/// then cached. Constraints such as <c>\y</c> need the characters on both sides of a position, so a match is detected one character late.
/// </remarks>
internal sealed class Automaton
{
    // The transition table has one slot per ASCII character and one for the end of the text. Other characters share a hashed table.
    private const int NoCharacter = 128, OtherSlots = 128;

    private readonly ConcurrentDictionary<string, DfaState> _known = new(concurrencyLevel: 1, capacity: 8, StringComparer.Ordinal);
    private readonly DfaState?[] _starts = new DfaState?[(int)Neighbour.Other + 1];
    private readonly Automata _all;
    private readonly PatternNfa _steps;
    private readonly bool _isBackward, _beginsAnywhere;

    public Automaton(Automata all, PatternNode pattern, ScanKind kind)
    {
        (_all, _isBackward, _beginsAnywhere) =
            (all, kind is ScanKind.Backward or ScanKind.BackwardAnywhere, kind >= ScanKind.ForwardAnywhere);
        _steps = new PatternNfa(all, pattern, _isBackward);
    }

    /// <summary>Scans the text, forward or backward, for positions where a match ends.</summary>
    /// <param name="search">The text and its work budget.</param>
    /// <param name="from">The position where the scan starts.</param>
    /// <param name="limit">The farthest position where a match may end.</param>
    /// <param name="wantsNearest">Whether to stop at the first end, which gives the shortest match.</param>
    /// <param name="ends">Receives all end positions, nearest first.</param>
    /// <returns>The last end position found, or -1 if there is no match.</returns>
    public int Scan(PatternSearch search, int from, int limit, bool wantsNearest = false, List<int>? ends = null)
    {
        string text = search.Text;
        Neighbour behind = KindOf(Read(text, from, !_isBackward, out _));
        DfaState situation = _starts[(int)behind] ??= Find([_steps.First], behind, hasMatched: false);
        int found = -1;
        for (int at = from; ;)
        {
            int index = _isBackward ? at - 1 : at, length = 1;
            if ((uint)index < (uint)text.Length && text[index] < NoCharacter && situation.Next?[text[index]] is { } next)
                situation = next;
            else
                situation = Move(search, situation, Read(text, at, _isBackward, out length), at);
            if (situation.HasMatched)
            {
                found = at;
                ends?.Add(at);
                if (wantsNearest)
                    break;
            }

            if (at == limit || situation.Steps.Length == 0)
                break;
            at += _isBackward ? -length : length;
            search.Spend(1);
        }

        return found;
    }

    private static Rune? Read(string text, int at, bool isBackward, out int length)
    {
        Rune character;
        _ = isBackward ? Rune.DecodeLastFromUtf16(text.AsSpan(0, at), out character, out length)
            : Rune.DecodeFromUtf16(text.AsSpan(at), out character, out length);
        return length == 0 ? null : character;
    }

    private static Neighbour KindOf(Rune? character) => character is not { } some ? Neighbour.None
        : some.Value == '\n' ? Neighbour.LineBreak : CharacterSet.IsWord(some) ? Neighbour.Word : Neighbour.Other;

    private DfaState Move(PatternSearch search, DfaState situation, Rune? character, int at)
    {
        bool isOther = character is { IsAscii: false };
        int code = character?.Value ?? NoCharacter;
        if ((isOther ? (situation.Others?[code % OtherSlots] is { } move && move.Code == code ? move.To : null) : situation.Next?[code])
            is { } known)
            return known;
        DfaState next = Compute(search, situation, character, at, out bool holdsHereOnly);
        if (holdsHereOnly || situation.Next is null || next.Next is null)
            return next;
        if (isOther)
            (situation.Others ??= new OtherMove?[OtherSlots])[code % OtherSlots] = new OtherMove(code, next);
        else
            situation.Next[code] = next;
        return next;
    }

    private DfaState Compute(PatternSearch search, DfaState situation, Rune? character, int at, out bool holdsHereOnly)
    {
        const int CostOfStep = 16;
        Neighbour ahead = KindOf(character);
        (Neighbour left, Neighbour right) = _isBackward ? (ahead, situation.Behind) : (situation.Behind, ahead);
        HashSet<int> seen = [], reached = _beginsAnywhere ? [_steps.First] : [];
        Stack<int> open = new(situation.Steps);
        holdsHereOnly = false;
        while (open.TryPop(out int step))
        {
            if (!seen.Add(step) || step == PatternNfa.End)
                continue;
            search.Spend(CostOfStep);
            (PatternNode? test, int next, int other) = _steps[step];
            holdsHereOnly |= test is LookAroundPattern;
            if (test is CharacterPattern { Set: var set })
            {
                if (character is { } some && set.Contains(some))
                    reached.Add(next);
            }
            else if (test is LookAroundPattern look ? Holds(look, search, at) : (test as AnchorPattern)?.Holds(left, right) != false)
            {
                open.Push(next);
                open.Push(other);
            }
        }

        return Find([.. reached.Order()], ahead, seen.Contains(PatternNfa.End));
    }

    private bool Holds(LookAroundPattern look, PatternSearch search, int at)
    {
        StackGuard.Check();
        return look.IsNegated != _all.Of(look.Inner, look.IsBehind ? ScanKind.Backward : ScanKind.Forward)
            .Scan(search, at, look.IsBehind ? 0 : search.Text.Length, wantsNearest: true) >= 0;
    }

    private DfaState Find(int[] steps, Neighbour behind, bool hasMatched)
    {
        const int KeptStepsMax = 256;
        if (steps.Length > KeptStepsMax)
            return new DfaState(steps, behind, hasMatched, Next: null);
        string key = $"{(int)behind}{(hasMatched ? '+' : '-')}{MemoryMarshal.Cast<int, char>(steps.AsSpan())}";
        return _known.TryGetValue(key, out DfaState? known) ? known
            : _all.TryCountDfaState() ? _known.GetOrAdd(key, new DfaState(steps, behind, hasMatched, new DfaState?[NoCharacter + 1]))
            : new DfaState(steps, behind, hasMatched, Next: null);
    }

    /// <summary>
    /// A DFA state. <paramref name="HasMatched"/> says that a match ended just before the last character read. <paramref name="Next"/> is
    /// the transition table, or null if the state is not cached.
    /// </summary>
    /// <remarks>No lock is needed: threads that fill in the same transition concurrently compute the same result.</remarks>
    private sealed record DfaState(int[] Steps, Neighbour Behind, bool HasMatched, DfaState?[]? Next)
    {
        /// <summary>The cached transitions for non-ASCII characters. If several characters hash to one slot, the latest wins.</summary>
        public OtherMove?[]? Others { get; set; }
    }

    private sealed record OtherMove(int Code, DfaState To);
}
