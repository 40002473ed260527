"""FIX.4.2: the layouts and enumerations of the messages that we support.

The notation is that of protocols/fix_tables.py. Layouts are complete but for underlyings, which no
share has. The additions are the self-trade tags (2362, 2964, 7928, 8000) that orders may carry in
any version, and ContingencyType(1385) of a list.
Source: FIX 4.2 with errata of 2001-05-01.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.protocols.fix_tables import VersionTables

TEXT: Final = "58 354 355"
HEADER: Final = """8! 9! 35! 49! 56! 115 128 90 91 34! 50 142 57 143 116 144 129 145 43 97 52! 122
    212 213 347 369"""
TRAILER: Final = "93 89 10!"
SELF_TRADE: Final = "2362 2964"
"""SelfMatchPreventionID and SelfMatchPreventionInstruction."""
SELF_TRADE_ALIASES: Final = "7928 8000"
"""The same by the tags that venues used before the standard had any."""

SESSION_MESSAGES: Final[dict[str, str]] = {
    "A": "98! 108! 95 96 141 383 384(372 385) 8013",
    "0": "112",
    "1": "112!",
    "2": "7! 16!",
    "3": f"45! 371 372 373 {TEXT}",
    "4": "123 36!",
    "5": TEXT,
}
BUSINESS_MESSAGE_REJECT: Final = f"45 372! 379 380! {TEXT}"
ROUTING: Final = "215(216 217)"
LINES_OF_TEXT: Final = f"33!(58! {TEXT.removeprefix('58 ')})"

_INSTRUMENT: Final = "65 48 22 167 200 205 201 202 206 231 223 207 106 348 349 107 350 351"
_TERMS: Final = """109 76 1 63 64 18 110 111 38 152 44 99 15 376 377 59 168 432 126 427 12 13 47
    120 58 354 355 193 192 77 210 211 388 389 439 440"""
_ORDER: Final = f"""11! 21! 55! {_INSTRUMENT} 54! 60! 40! {_TERMS}
    78(79 80) 100 386(336) 114 121 203 204 {SELF_TRADE} {SELF_TRADE_ALIASES}"""
LIST: Final = "66! 390 391 414 394! 415 433 69 1385 68!"
"""NewOrderList before its orders. ContingencyType(1385) is of FIX 5.0 SP2."""
LIST_STATUS: Final = "66! 429! 82! 431! 83! 444 445 446 60 68!"
_LISTED_ORDER: Final = f"""11! 67! 160 109 76 1 78(79 80) 63 64 21 18 110 111 100 386(336) 81 55!
    {_INSTRUMENT} 140 54! 114 60 38 152 40 44 99 15 376 377 23 117 59 168 432 126 427 12 13 47 121
    120 {TEXT} 193 192 77 203 204 210 211 388 389 439 440 {SELF_TRADE} {SELF_TRADE_ALIASES}"""
_MD_TERMS: Final = """15 271 272 273 274 275 336 276 277 282 283 284 286 59 432 126 110
    18 287 37 299 288 289 346 290"""
_MD_ENTRY: Final = f"269! 270! {_MD_TERMS} {TEXT}"
MD_UPDATE: Final = "279! 285 269 278 280 55"
"""The first fields of an entry of an incremental refresh."""

_MESSAGES: Final[dict[str, str]] = {
    **SESSION_MESSAGES,
    "D": f"{_ORDER} 81 140 23 117",
    "E": f"{LIST} 73!({_LISTED_ORDER})",
    "K": f"66! 60! {TEXT}",
    "M": f"66! {TEXT}",
    "N": f"{LIST_STATUS} 73!(11! 14! 39! 151! 84! 6! 103 {TEXT})",
    "F": f"41! 37 11! 66 1 109 76 55! {_INSTRUMENT} 54! 60! 38 152 376 377 {TEXT}",
    "G": f"37 41! 66 {_ORDER}",
    "H": f"37 11! 109 1 76 55! {_INSTRUMENT} 54!",
    "8": f"""37! 198 11 41 382(375 337 437 438) 66 17! 20! 19 150! 39! 103 378 55! {_INSTRUMENT} 54!
        {_TERMS} 40 32 31 194 195 30 336 29 151! 14! 6! 424 425 426 75 60 113 381 119 155 156 21
        442""",
    "9": f"37! 198 11! 41! 39! 109 76 66 1 60 434! 102 {TEXT}",
    "V": f"262! 263! 264! 265 266 267!(269!) 146!(55! {_INSTRUMENT} 336)",
    "W": f"262 55! {_INSTRUMENT} 291 292 387 268!({_MD_ENTRY})",
    "X": f"262 268!({MD_UPDATE} {_INSTRUMENT} 291 292 270 {_MD_TERMS} 387 {TEXT})",
    "Y": f"262! 281 {TEXT}",
    "c": f"320! 321! 55 {_INSTRUMENT} 15 {TEXT} 336",
    "d": f"320! 322! 323 393! 55 {_INSTRUMENT} 15 336 {TEXT}",
    "e": f"324! 55! {_INSTRUMENT} 15 263! 336",
    "f": f"324 55! {_INSTRUMENT} 15 336 325 326 291 292 327 328 329 330 331 332 333 31 60 334",
    "g": "335! 336 338 339 263!",
    "h": f"335 336! 338 339 325 340! 341 342 343 344 345 387 {TEXT}",
    "J": f"""70! 71! 72 196 197 73(11 37 198 66 105) 124(32 17 31 29) 54! 55! {_INSTRUMENT} 53! 30
        336 6! 15 74 75! 60 63 64 381 118 77 {TEXT} 157 158 78(79 366 80! 81 92 208 209 161 360 361
        76 109 12 13 153 154 119 120 155 156 159 160 136(137 138 139))""",
    "P": f"109 76 70! 75! 60 87! 88 {TEXT}",
    "j": BUSINESS_MESSAGE_REJECT,
    "B": f"42 61 148! 358 359 {ROUTING} 146(46 {_INSTRUMENT}) {LINES_OF_TEXT} 149 95 96",
}

ENUMERATIONS: Final[dict[int, str]] = {
    13: "1 2 3",
    18: "0 1 2 3 4 5 6 7 8 9 A B C D E F G I L M N O P R S T U V W",
    20: "0 1 2 3",
    21: "1 2 3",
    22: "1 2 3 4 5 6 7 8 9",
    39: "0 1 2 3 4 5 6 7 8 9 A B C D E",
    40: "1 2 3 4 5 6 7 8 9 A B C D E F G H I P",
    47: "A B C D E F H I J K L M N O P R S T U W X Y Z",
    54: "1 2 3 4 5 6 7 8 9",
    59: "0 1 2 3 4 5 6",
    61: "0 1 2",
    63: "0 1 2 3 4 5 6 7 8 9",
    71: "0 1 2 3 4 5",
    77: "O C",
    81: "0 1 2 3 4 5 6",
    87: "0 1 2 3",
    88: "0 1 2 3 4 5 6 7",
    98: "0 1 2 3 4 5 6",
    102: "0 1 2 3",
    103: "0 1 2 3 4 5 6 7 8",
    150: "0 1 2 3 4 5 6 7 8 9 A B C D E",
    167: """BA CB CD CMO CORP CP CPP CS FHA FHL FN FOR FUT GN GOVT IET MF MIO MPO MPP MPT MUNI
        NONE OPT PS RP RVRP SL TD USTB WAR ZOO""",
    201: "0 1",
    203: "0 1",
    204: "0 1",
    263: "0 1 2",
    265: "0 1",
    269: "0 1 2 3 4 5 6 7 8 9",
    274: "0 1 2 3",
    276: "A B C D E F G H I",
    277: "A B C D E F G H I J K L M N",
    279: "0 1 2",
    281: "0 1 2 3 4 5 6 7 8",
    285: "0 1",
    286: "0 1 2",
    321: "0 1 2 3",
    323: "1 2 3 4 5 6",
    326: "1 2 3 4 5 6 7 8 9 10 12 13 14 15 16 17 18 19 20",
    327: "D E I M P X",
    334: "1 2 3",
    338: "1 2 3",
    339: "1 2 3",
    340: "1 2 3 4 5",
    373: "0 1 2 3 4 5 6 7 8 9 10 11",
    378: "0 1 2 3 4 5",
    380: "0 1 2 3 4 5",
    385: "S R",
    388: "0 1 2 3 4 5",
    423: "1 2 3",
    427: "0 1 2",
    429: "1 2 3 4 5 6",
    431: "1 2 3 4 5 6 7",
    434: "1 2",
    442: "1 2 3",
}

_FIELDS: Final = {
    # Fields that later versions renamed or retyped.
    "STRING": "22 IDSource, 23 IOIid",
    "CHAR": """63 SettlmntTyp, 77 OpenClose, 286 OpenCloseSettleFlag, 291 FinancialStatus,
        292 CorporateAction, 139 MiscFeeType""",
    "NUMINGROUP": "33 LinesOfText",
    "INT": "74 AvgPrxPrecision",
    "QTY": "32 LastShares, 53 Shares, 80 AllocShares",
    "PRICEOFFSET": "211 PegDifference, 389 DiscretionOffset",
    "LOCALMKTDATE": "64 FutSettDate, 193 FutSettDate2",
}

TABLES: Final = VersionTables(
    name="FIX.4.2",
    begin_string="FIX.4.2",
    appl_ver_id="",
    defined_tags="1-100 102-219 223 231 262-446",
    fields=_FIELDS,
    enumerations=ENUMERATIONS,
    header=f"{HEADER} 370",
    trailer=TRAILER,
    messages=_MESSAGES,
    msg_types="""0 1 2 3 4 5 6 7 8 9 A B C D E F G H J K L M N P Q R S T V W X Y Z
        a b c d e f g h i j k l m""",
)
