using System.Text;

namespace ShardForge.Benchmarks.Sql.Overload;

/// <summary>Draws the answers in time against the offered load as an SVG picture. Both are multiples of the capacity.</summary>
internal static class OverloadPlot
{
    private const int Left = 70, Right = 610, Top = 20, Bottom = 330, OfferedMax = 5;
    private const double AnsweredMax = 1.25;

    private static readonly string[] s_colours = ["#1f6feb", "#d1600f", "#2da44e", "#8250df"];

    public static string Draw(IEnumerable<(string Line, double Offered, double Answered)> points)
    {
        StringBuilder svg = new();
        Add($"""<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 640 380" font-family="sans-serif" font-size="12">""");
        Add($"""<rect width="640" height="380" fill="white"/>""");
        for (int tick = 0; tick <= OfferedMax; tick++)
        {
            double answered = AnsweredMax * tick / OfferedMax;
            Add($"""<path d="M{X(tick):0} {Top}V{Bottom}M{Left} {Y(answered):0}H{Right}" stroke="#ddd"/>""");
            Add($"""<text x="{X(tick):0}" y="{Bottom + 16}" text-anchor="middle">{tick}</text>""");
            Add($"""<text x="{Left - 6}" y="{Y(answered) + 4:0}" text-anchor="end">{answered:0.00}</text>""");
        }

        Add($"""<path d="M{Left} {Bottom}L{X(1):0} {Y(1):0}H{Right}" fill="none" stroke="#888" stroke-dasharray="4"/>""");
        Add($"""<text x="340" y="370" text-anchor="middle">offered load, divided by the capacity (the dashed line is the ideal)</text>""");
        Add($"""<text transform="translate(18 175) rotate(-90)" text-anchor="middle">answers in time, divided by the capacity</text>""");
        foreach ((int number, IGrouping<string, (double X, double Y)> line) in points
            .GroupBy(static each => each.Line, static each => (X(each.Offered), Y(each.Answered))).Index())
        {
            string colour = s_colours[number % s_colours.Length];
            string corners = string.Join(' ', line.Select(static each => FormattableString.Invariant($"{each.X:0},{each.Y:0}")));
            Add($"""<polyline points="{corners}" fill="none" stroke="{colour}" stroke-width="2"/>""");
            Add($"""<text x="{X(1) + 12:0}" y="{Bottom - 12 - (18 * number)}" fill="{colour}" font-weight="bold">{line.Key}</text>""");
            foreach ((double x, double y) in line)
                Add($"""<circle cx="{x:0}" cy="{y:0}" r="3" fill="{colour}"/>""");
        }

        return svg.Append("</svg>\n").ToString();

        void Add(FormattableString line) => svg.Append(FormattableString.Invariant(line)).Append('\n');
    }

    private static double X(double offered) => Left + ((Right - Left) * Math.Min(offered, OfferedMax) / OfferedMax);

    private static double Y(double answered) => Bottom - ((Bottom - Top) * Math.Min(answered, AnsweredMax) / AnsweredMax);
}
