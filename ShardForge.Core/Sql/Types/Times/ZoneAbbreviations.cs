using System.Globalization;

namespace ShardForge.Sql.Types.Times;

/// <summary>The time zone abbreviations that PostgreSQL accepts by default.</summary>
internal static class ZoneAbbreviations
{
    /// <summary>
    /// Each entry gives either the offset in minutes east of UTC (with D for daylight time) or the region whose history defines the offset.
    /// </summary>
    private const string Table = """
        ACDT 630 D, ACSST 630 D, ACST 570, ACT -300, ACWST 525, ADT -180 D, AEDT 660 D, AESST 660 D, AEST 600, AFT 270, AKDT -480 D,
        AKST -540, ALMST 420 D, ALMT 360, AMST Asia/Yerevan, AMT -240, ANAST Asia/Anadyr, ANAT Asia/Anadyr,
        ARST America/Argentina/Buenos_Aires, ART America/Argentina/Buenos_Aires, AST -240, AWSST 540 D, AWST 480, AZOST 0 D, AZOT -60,
        AZST Asia/Baku, AZT Asia/Baku, BDST 120 D, BDT 360, BNT 480, BORT 480, BOT -240, BRA -180, BRST -120 D, BRT -180, BST 60 D,
        BTT 360, CADT 630 D, CAST 570, CCT 480, CDT -300 D, CEST 120 D, CET 60, CETDST 120 D, CHADT 825 D, CHAST 765, CHUT 600,
        CKT Pacific/Rarotonga, CLST -180 D, CLT America/Santiago, COT -300, CST -360, CXT 420, DAVT Antarctica/Davis, DDUT 600,
        EASST Pacific/Easter, EAST Pacific/Easter, EAT 180, EDT -240 D, EEST 180 D, EET 120, EETDST 180 D, EGST 0 D, EGT -60, EST -300,
        FET 180, FJST 780 D, FJT 720, FKST Atlantic/Stanley, FKT Atlantic/Stanley, FNST -60 D, FNT -120, GALT -360, GAMT -540,
        GEST Asia/Tbilisi, GET Asia/Tbilisi, GFT -180, GILT 720, GMT 0, GYT America/Guyana, HKT 480, HST -600, ICT 420, IDT 180 D,
        IOT Indian/Chagos, IRKST Asia/Irkutsk, IRKT Asia/Irkutsk, IRT 210, IST 120, JAYT 540, JST 540, KDT 600 D, KGST 360 D,
        KGT Asia/Bishkek, KOST Pacific/Kosrae, KRAST Asia/Krasnoyarsk, KRAT Asia/Krasnoyarsk, KST 540, LHDT Australia/Lord_Howe, LHST 630,
        LIGT 600, LINT Pacific/Kiritimati, LKT Asia/Colombo, MAGST Asia/Magadan, MAGT Asia/Magadan, MART -570, MAWT Antarctica/Mawson,
        MDT -360 D, MEST 120 D, MESZ 120 D, MET 60, METDST 120 D, MEZ 60, MHT 720, MMT 390, MPT 600, MSD 240 D, MSK Europe/Moscow,
        MST -420, MUST 300 D, MUT 240, MVT 300, MYT 480, NDT -150 D, NFT -210, NOVST Asia/Novosibirsk, NOVT Asia/Novosibirsk, NPT 345,
        NST -210, NUT Pacific/Niue, NZDT 780 D, NZST 720, NZT 720, OMSST Asia/Omsk, OMST Asia/Omsk, PDT -420 D, PET -300,
        PETST Asia/Kamchatka, PETT Asia/Kamchatka, PGT 600, PHT 480, PKST 360 D, PKT 300, PMDT -120 D, PMST -180, PONT 660, PST -480,
        PWT 540, PYST -180 D, PYT America/Asuncion, RET 240, SADT 630 D, SAST 120, SCT 240, SGT Asia/Singapore, TAHT -600, TFT 300,
        TJT 300, TKT Pacific/Fakaofo, TMT Asia/Ashgabat, TOT 780, TRUT 600, TVT 720, UCT 0, ULAST 540 D, ULAT Asia/Ulaanbaatar, UT 0,
        UTC 0, UYST -120 D, UYT -180, UZST 360 D, UZT 300, VET America/Caracas, VLAST Asia/Vladivostok, VLAT Asia/Vladivostok,
        VOLT Europe/Volgograd, VUT 660, WADT 480 D, WAKT 720, WAST 420, WAT 60, WDT 540 D, WET 0, WETDST 60 D, WFT 720, WGST -120 D,
        WGT -180, XJT 360, YAKST Asia/Yakutsk, YAKT Asia/Yakutsk, YAPT 600, YEKST 360 D, YEKT Asia/Yekaterinburg, Z 0, ZULU 0
        """;

    private static readonly Dictionary<string, Lazy<SqlTimeZone>> s_zones = Table.Split(',').Select(static each => each.Trim().Split(' '))
        .ToDictionary(static each => each[0], static each => new Lazy<SqlTimeZone>(() => Create(each)), StringComparer.OrdinalIgnoreCase);

    public static IEnumerable<SqlTimeZone> All => s_zones.Values.Select(static zone => zone.Value);

    public static SqlTimeZone? Find(string name) => s_zones.GetValueOrDefault(name)?.Value;

    private static SqlTimeZone Create(string[] entry) => int.TryParse(entry[1], CultureInfo.InvariantCulture, out int minutes)
        ? new SqlTimeZone(entry[0], new ZonePeriod(entry[0], minutes * 60, IsDaylightTime: entry.Length > 2))
        : new SqlTimeZone(entry[0], RegionZone.Find(entry[1])!);
}
